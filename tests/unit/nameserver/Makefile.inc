unit_tests += \
	tests/unit/nameserver/test_tcp

tests_unit_nameserver_test_tcp_SOURCES = tests/unit/nameserver/test_tcp.c $(dns_fixture)
tests_unit_nameserver_test_tcp_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
