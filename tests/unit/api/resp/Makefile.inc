unit_tests += \
	tests/unit/api/resp/test_command \
	tests/unit/api/resp/test_listing \
	tests/unit/api/resp/test_peer_codec \
	tests/unit/api/resp/test_reply_fifo \
	tests/unit/api/resp/test_resp \
	tests/unit/api/resp/test_resp_backend \
	tests/unit/api/resp/test_server \
	tests/unit/api/resp/test_watch

tests_unit_api_resp_test_command_SOURCES = tests/unit/api/resp/test_command.c $(protocol_fixture)
tests_unit_api_resp_test_listing_SOURCES = tests/unit/api/resp/test_listing.c $(protocol_fixture)
tests_unit_api_resp_test_peer_codec_SOURCES = tests/unit/api/resp/test_peer_codec.c $(protocol_fixture)
tests_unit_api_resp_test_reply_fifo_SOURCES = tests/unit/api/resp/test_reply_fifo.c $(heap)
tests_unit_api_resp_test_reply_fifo_LDFLAGS = $(WRAP_HEAP)
tests_unit_api_resp_test_watch_SOURCES = tests/unit/api/resp/test_watch.c $(protocol_fixture)
tests_unit_api_resp_test_server_SOURCES = tests/unit/api/resp/test_server.c $(protocol_fixture)
tests_unit_api_resp_test_server_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
