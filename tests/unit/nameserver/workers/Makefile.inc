unit_tests += \
	tests/unit/nameserver/workers/test_tcp

tests_unit_nameserver_workers_test_tcp_SOURCES = tests/unit/nameserver/workers/test_tcp.c $(dns_fixture)
tests_unit_nameserver_workers_test_tcp_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
