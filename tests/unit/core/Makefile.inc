unit_tests += \
	tests/unit/core/test_core \
	tests/unit/core/test_memory

tests_unit_core_test_memory_SOURCES = tests/unit/core/test_memory.c $(heap) $(dns_fixture)
tests_unit_core_test_memory_LDFLAGS = $(WRAP_HEAP)
