unit_tests += tests/unit/api/explain/test_explain

tests_unit_api_explain_test_explain_SOURCES = tests/unit/api/explain/test_explain.c $(notify_fixture)
