unit_tests += tests/unit/agent/test_inventory
tests_unit_agent_test_inventory_SOURCES = tests/unit/agent/test_inventory.c $(heap)
tests_unit_agent_test_inventory_LDADD = libagent.a $(LDADD)
tests_unit_agent_test_inventory_LDFLAGS = $(WRAP_HEAP)
