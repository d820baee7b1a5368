unit_tests += \
	tests/unit/sys/test_loop \
	tests/unit/sys/test_sandbox

tests_unit_sys_test_loop_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_sys_test_sandbox_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
