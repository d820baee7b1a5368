unit_tests += \
	tests/unit/agent/test_inventory \
	tests/unit/agent/test_uplink

tests_unit_agent_test_inventory_LDADD = libagent.a $(LDADD)
tests_unit_agent_test_uplink_SOURCES = tests/unit/agent/test_uplink.c $(client_network) $(fake_log)
tests_unit_agent_test_uplink_LDADD = libagent_io.a libagent.a libsys.a $(CLIENT_LIBS) libbase_io.a $(LDADD) $(EV_LIBS)
tests_unit_agent_test_uplink_LDFLAGS = $(WRAP_CLIENT_NETWORK) $(WRAP_LOG)
