unit_tests += \
	tests/unit/client/test_client \
	tests/unit/client/test_cmdline \
	tests/unit/client/test_connect \
	tests/unit/client/test_lease \
	tests/unit/client/test_lease_client \
	tests/unit/client/test_reply

tests_unit_client_test_client_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_cmdline_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_cmdline_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=access
tests_unit_client_test_connect_SOURCES = tests/unit/client/test_connect.c $(client_network)
tests_unit_client_test_connect_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_connect_LDFLAGS = $(WRAP_CLIENT_NETWORK)
tests_unit_client_test_lease_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_lease_client_SOURCES = tests/unit/client/test_lease_client.c $(client_network)
tests_unit_client_test_lease_client_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_lease_client_LDFLAGS = $(WRAP_CLIENT_NETWORK)
tests_unit_client_test_reply_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
