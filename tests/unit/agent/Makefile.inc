unit_tests += tests/unit/agent/test_inventory
tests_unit_agent_test_inventory_LDADD = libagent.a $(LDADD)
