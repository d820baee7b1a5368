unit_tests += \
	tests/unit/agent/test_inventory \
	tests/unit/agent/test_uplink

tests_unit_agent_test_inventory_LDADD = libagent.a $(LDADD)
tests_unit_agent_test_uplink_LDADD = libagent_io.a libagent.a $(CLIENT_LIBS) $(LDADD) $(EV_LIBS)
tests_unit_agent_test_uplink_LDFLAGS = -Wl,--wrap=poll,--wrap=__poll_chk,--wrap=pthread_join
