unit_tests += \
	tests/unit/model/access/test_clients \
	tests/unit/model/access/test_stored \
	tests/unit/model/access/test_tokens

tests_unit_model_access_test_tokens_SOURCES = tests/unit/model/access/test_tokens.c $(heap) $(registry_fixture)
tests_unit_model_access_test_tokens_LDFLAGS = $(WRAP_HEAP)
tests_unit_model_access_test_stored_SOURCES = tests/unit/model/access/test_stored.c $(heap) $(registry_fixture)
tests_unit_model_access_test_stored_LDFLAGS = $(WRAP_HEAP)
