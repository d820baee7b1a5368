unit_tests += \
	tests/unit/platform/sys/test_loop \
	tests/unit/platform/sys/test_secret \
	tests/unit/platform/sys/test_slices
if WITH_SECCOMP
unit_tests += tests/unit/platform/sys/test_sandbox
endif

tests_unit_platform_sys_test_loop_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_sys_test_loop_LDFLAGS = -Wl,--wrap=clock_gettime
tests_unit_platform_sys_test_sandbox_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_sys_test_secret_SOURCES = tests/unit/platform/sys/test_secret.c $(heap)
tests_unit_platform_sys_test_secret_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_sys_test_secret_LDFLAGS = $(WRAP_HEAP)
tests_unit_platform_sys_test_slices_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
