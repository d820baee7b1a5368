unit_tests += \
	tests/unit/access/test_clients \
	tests/unit/access/test_stored \
	tests/unit/access/test_tokens

tests_unit_access_test_tokens_SOURCES = tests/unit/access/test_tokens.c $(heap)
tests_unit_access_test_tokens_LDFLAGS = $(WRAP_HEAP)
tests_unit_access_test_stored_SOURCES = tests/unit/access/test_stored.c $(heap) $(registry_fixture)
tests_unit_access_test_stored_LDFLAGS = $(WRAP_HEAP)
