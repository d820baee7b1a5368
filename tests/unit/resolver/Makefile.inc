unit_tests += \
	tests/unit/resolver/test_aliases \
	tests/unit/resolver/test_cache \
	tests/unit/resolver/test_instances

tests_unit_resolver_test_aliases_SOURCES = tests/unit/resolver/test_aliases.c $(dns_fixture) $(heap)
tests_unit_resolver_test_aliases_LDFLAGS = $(WRAP_HEAP)
tests_unit_resolver_test_cache_SOURCES = tests/unit/resolver/test_cache.c $(heap)
tests_unit_resolver_test_cache_LDFLAGS = $(WRAP_HEAP)
tests_unit_resolver_test_instances_SOURCES = tests/unit/resolver/test_instances.c $(protocol_fixture) $(heap)
tests_unit_resolver_test_instances_LDFLAGS = $(WRAP_HEAP)
