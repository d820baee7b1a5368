unit_tests += \
	tests/unit/nameserver/hostnames/test_aliases \
	tests/unit/nameserver/hostnames/test_cache \
	tests/unit/nameserver/hostnames/test_instances

tests_unit_nameserver_hostnames_test_aliases_SOURCES = tests/unit/nameserver/hostnames/test_aliases.c $(dns_fixture)
tests_unit_nameserver_hostnames_test_cache_SOURCES = tests/unit/nameserver/hostnames/test_cache.c $(heap)
tests_unit_nameserver_hostnames_test_cache_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_hostnames_test_instances_SOURCES = tests/unit/nameserver/hostnames/test_instances.c $(protocol_fixture)
