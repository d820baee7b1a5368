unit_tests += \
	tests/unit/access/test_clients \
	tests/unit/access/test_tokens

tests_unit_access_test_tokens_SOURCES = tests/unit/access/test_tokens.c $(heap)
tests_unit_access_test_tokens_LDFLAGS = $(WRAP_HEAP)
