unit_tests += \
	tests/unit/model/spec/test_author \
	tests/unit/model/spec/test_check_spec \
	tests/unit/model/spec/test_spec \
	tests/unit/model/spec/test_spec_text

tests_unit_model_spec_test_spec_SOURCES = tests/unit/model/spec/test_spec.c $(heap)
tests_unit_model_spec_test_spec_LDFLAGS = $(WRAP_HEAP)
