unit_tests += \
	tests/unit/control/servicefile/test_file \
	tests/unit/control/servicefile/test_memory \
	tests/unit/control/servicefile/test_reconcile

tests_unit_control_servicefile_test_memory_SOURCES = tests/unit/control/servicefile/test_memory.c $(heap)
tests_unit_control_servicefile_test_memory_LDFLAGS = $(WRAP_HEAP)
