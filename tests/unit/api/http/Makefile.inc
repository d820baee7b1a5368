unit_tests += \
	tests/unit/api/http/test_calls \
	tests/unit/api/http/test_definitions \
	tests/unit/api/http/test_options \
	tests/unit/api/http/test_responses \
	tests/unit/api/http/test_server \
	tests/unit/api/http/test_components

tests_unit_api_http_test_calls_SOURCES = tests/unit/api/http/test_calls.c $(http_fixture) $(heap)
tests_unit_api_http_test_calls_LDFLAGS = $(WRAP_HEAP)
tests_unit_api_http_test_definitions_SOURCES = tests/unit/api/http/test_definitions.c $(http_fixture)
tests_unit_api_http_test_components_SOURCES = tests/unit/api/http/test_components.c $(source_file)
tests_unit_api_http_test_options_SOURCES = tests/unit/api/http/test_options.c $(config_fixture)
tests_unit_api_http_test_responses_SOURCES = tests/unit/api/http/test_responses.c $(http_fixture)
tests_unit_api_http_test_server_SOURCES = tests/unit/api/http/test_server.c $(http_fixture) $(config_fixture)
tests_unit_api_http_test_server_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
