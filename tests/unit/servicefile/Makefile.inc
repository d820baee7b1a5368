unit_tests += \
	tests/unit/servicefile/test_file \
	tests/unit/servicefile/test_memory \
	tests/unit/servicefile/test_reconcile

tests_unit_servicefile_test_memory_SOURCES = tests/unit/servicefile/test_memory.c $(heap)
tests_unit_servicefile_test_memory_LDFLAGS = $(WRAP_HEAP)
tests_unit_servicefile_test_reconcile_SOURCES = tests/unit/servicefile/test_reconcile.c $(heap)
tests_unit_servicefile_test_reconcile_LDFLAGS = $(WRAP_HEAP)
