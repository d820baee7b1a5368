unit_tests += \
	tests/unit/agent/container/test_api \
	tests/unit/agent/container/test_lifecycle \
	tests/unit/agent/container/test_translate

tests_unit_agent_container_test_api_LDADD = libcontainer.a $(LDADD)
tests_unit_agent_container_test_lifecycle_LDADD = libcontainer.a $(LDADD)
tests_unit_agent_container_test_translate_LDADD = libcontainer.a $(LDADD)
EXTRA_DIST += tests/unit/agent/container/quoted_json.h
