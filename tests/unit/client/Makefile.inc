unit_tests += \
	tests/unit/client/test_client \
	tests/unit/client/test_lease \
	tests/unit/client/test_reply

tests_unit_client_test_client_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_lease_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
tests_unit_client_test_reply_LDADD = $(CLIENT_LIBS) libbase_io.a $(LDADD)
