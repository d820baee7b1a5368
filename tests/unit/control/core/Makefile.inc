unit_tests += \
	tests/unit/control/core/test_core \
	tests/unit/control/core/test_memory

tests_unit_control_core_test_memory_SOURCES = tests/unit/control/core/test_memory.c $(heap) $(dns_fixture)
tests_unit_control_core_test_memory_LDFLAGS = $(WRAP_HEAP)
