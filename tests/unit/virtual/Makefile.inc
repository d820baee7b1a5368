unit_tests += \
	tests/unit/virtual/test_connections \
	tests/unit/virtual/test_netfilter \
	tests/unit/virtual/test_table

tests_unit_virtual_test_connections_SOURCES = tests/unit/virtual/test_connections.c $(fake_clock)
tests_unit_virtual_test_connections_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_virtual_test_netfilter_SOURCES = tests/unit/virtual/test_netfilter.c $(fake_clock) $(capture)
tests_unit_virtual_test_netfilter_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_virtual_test_table_SOURCES = tests/unit/virtual/test_table.c $(client_network) $(capture)
tests_unit_virtual_test_table_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_virtual_test_table_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=getifaddrs,--wrap=freeifaddrs
