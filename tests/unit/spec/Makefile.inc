unit_tests += \
	tests/unit/spec/test_author \
	tests/unit/spec/test_check_spec \
	tests/unit/spec/test_spec \
	tests/unit/spec/test_spec_text

tests_unit_spec_test_spec_SOURCES = tests/unit/spec/test_spec.c $(heap)
tests_unit_spec_test_spec_LDFLAGS = $(WRAP_HEAP)
tests_unit_spec_test_spec_text_SOURCES = tests/unit/spec/test_spec_text.c $(heap)
tests_unit_spec_test_spec_text_LDFLAGS = $(WRAP_HEAP)
