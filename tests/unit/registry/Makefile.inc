unit_tests += \
	tests/unit/registry/test_check \
	tests/unit/registry/test_check_spec \
	tests/unit/registry/test_description \
	tests/unit/registry/test_description_text \
	tests/unit/registry/test_guard \
	tests/unit/registry/test_reload \
	tests/unit/registry/test_scale

tests_unit_registry_test_check_SOURCES = tests/unit/registry/test_check.c $(heap)
tests_unit_registry_test_check_LDFLAGS = $(WRAP_HEAP)
tests_unit_registry_test_description_SOURCES = tests/unit/registry/test_description.c $(heap)
tests_unit_registry_test_description_LDFLAGS = $(WRAP_HEAP)
tests_unit_registry_test_description_text_SOURCES = tests/unit/registry/test_description_text.c $(heap)
tests_unit_registry_test_description_text_LDFLAGS = $(WRAP_HEAP)
tests_unit_registry_test_guard_SOURCES = tests/unit/registry/test_guard.c $(scene)
tests_unit_registry_test_reload_SOURCES = tests/unit/registry/test_reload.c $(heap) $(world)
tests_unit_registry_test_reload_LDFLAGS = $(WRAP_HEAP)
tests_unit_registry_test_scale_SOURCES = tests/unit/registry/test_scale.c $(heap)
tests_unit_registry_test_scale_LDFLAGS = $(WRAP_HEAP)
