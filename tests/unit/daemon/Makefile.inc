unit_tests += \
	tests/unit/daemon/test_ns_address \
	tests/unit/daemon/test_schema

tests_unit_daemon_test_ns_address_LDADD = libdaemon.a $(IO_LIBS) $(LDADD)
tests_unit_daemon_test_schema_SOURCES = tests/unit/daemon/test_schema.c src/daemon/schema.c $(source_file)
