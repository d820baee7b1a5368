unit_tests += \
	tests/unit/model/registry/test_check \
	tests/unit/model/registry/test_departed_drains \
	tests/unit/model/registry/test_grade \
	tests/unit/model/registry/test_stored_evidence \
	tests/unit/model/registry/test_override \
	tests/unit/model/registry/test_quota \
	tests/unit/model/registry/test_reload \
	tests/unit/model/registry/test_requests \
	tests/unit/model/registry/test_scale \
	tests/unit/model/registry/test_silent

tests_unit_model_registry_test_departed_drains_SOURCES = tests/unit/model/registry/test_departed_drains.c $(dns_fixture)
tests_unit_model_registry_test_grade_SOURCES = tests/unit/model/registry/test_grade.c
tests_unit_model_registry_test_stored_evidence_SOURCES = tests/unit/model/registry/test_stored_evidence.c
tests_unit_model_registry_test_override_SOURCES = tests/unit/model/registry/test_override.c $(heap) $(registry_fixture)
tests_unit_model_registry_test_override_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_registry_test_quota_SOURCES = tests/unit/model/registry/test_quota.c $(heap) $(registry_fixture)
tests_unit_model_registry_test_quota_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_registry_test_reload_SOURCES = tests/unit/model/registry/test_reload.c $(heap) $(registry_fixture)
tests_unit_model_registry_test_reload_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_registry_test_requests_SOURCES = tests/unit/model/registry/test_requests.c $(heap) $(registry_fixture)
tests_unit_model_registry_test_requests_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_registry_test_scale_SOURCES = tests/unit/model/registry/test_scale.c $(heap)
tests_unit_model_registry_test_scale_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_registry_test_silent_SOURCES = tests/unit/model/registry/test_silent.c $(heap) $(registry_fixture)
tests_unit_model_registry_test_silent_LDFLAGS = $(WRAP_HEAP)
