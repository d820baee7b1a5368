unit_tests += \
	tests/unit/control/store/test_options \
	tests/unit/control/store/test_sqlite
slow_tests += tests/unit/control/store/test_damage$(EXEEXT)

tests_unit_control_store_test_damage_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_store_test_sqlite_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_store_test_options_SOURCES = tests/unit/control/store/test_options.c $(config_fixture)
