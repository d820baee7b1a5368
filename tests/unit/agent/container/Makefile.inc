unit_tests += \
	tests/unit/agent/container/test_api \
	tests/unit/agent/container/test_containers \
	tests/unit/agent/container/test_lifecycle \
	tests/unit/agent/container/test_translate

tests_unit_agent_container_test_api_LDADD = libcontainer.a $(LDADD)
tests_unit_agent_container_test_containers_SOURCES = tests/unit/agent/container/test_containers.c \
	$(virtual_timers) $(fake_log)
tests_unit_agent_container_test_containers_LDADD = libcontainer_io.a libcontainer.a libagent.a $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_agent_container_test_containers_LDFLAGS = $(WRAP_TIMERS) $(WRAP_LOG) \
	-Wl,--wrap=access,--wrap=getifaddrs,--wrap=freeifaddrs
tests_unit_agent_container_test_lifecycle_LDADD = libcontainer.a $(LDADD)
tests_unit_agent_container_test_translate_LDADD = libcontainer.a $(LDADD)
EXTRA_DIST += tests/unit/agent/container/quoted_json.h
