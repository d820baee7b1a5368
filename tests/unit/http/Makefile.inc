unit_tests += \
	tests/unit/http/test_calls \
	tests/unit/http/test_definitions \
	tests/unit/http/test_options \
	tests/unit/http/test_parts

tests_unit_http_test_calls_SOURCES = tests/unit/http/test_calls.c $(http_world) $(heap)
tests_unit_http_test_calls_LDFLAGS = $(WRAP_HEAP)
tests_unit_http_test_definitions_SOURCES = tests/unit/http/test_definitions.c $(http_world)
tests_unit_http_test_parts_SOURCES = tests/unit/http/test_parts.c $(source_file)
tests_unit_http_test_options_SOURCES = tests/unit/http/test_options.c $(config_try)
