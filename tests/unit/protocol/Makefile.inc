unit_tests += \
	tests/unit/protocol/test_command \
	tests/unit/protocol/test_listing \
	tests/unit/protocol/test_peer_codec \
	tests/unit/protocol/test_reply_fifo \
	tests/unit/protocol/test_resp \
	tests/unit/protocol/test_resp_backend \
	tests/unit/protocol/test_server \
	tests/unit/protocol/test_watch

tests_unit_protocol_test_command_SOURCES = tests/unit/protocol/test_command.c $(protocol_fixture)
tests_unit_protocol_test_listing_SOURCES = tests/unit/protocol/test_listing.c $(protocol_fixture)
tests_unit_protocol_test_peer_codec_SOURCES = tests/unit/protocol/test_peer_codec.c $(protocol_fixture)
tests_unit_protocol_test_reply_fifo_SOURCES = tests/unit/protocol/test_reply_fifo.c $(heap)
tests_unit_protocol_test_reply_fifo_LDFLAGS = $(WRAP_HEAP)
tests_unit_protocol_test_watch_SOURCES = tests/unit/protocol/test_watch.c $(protocol_fixture) $(heap)
tests_unit_protocol_test_watch_LDFLAGS = $(WRAP_HEAP)
tests_unit_protocol_test_server_SOURCES = tests/unit/protocol/test_server.c $(protocol_fixture)
tests_unit_protocol_test_server_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
