unit_tests += \
	tests/unit/dns/test_cookie \
	tests/unit/dns/test_heap \
	tests/unit/dns/test_name \
	tests/unit/dns/test_records \
	tests/unit/dns/test_resolv_conf \
	tests/unit/dns/test_zone

tests_unit_dns_test_cookie_SOURCES = tests/unit/dns/test_cookie.c $(dns_fixture)
tests_unit_dns_test_heap_SOURCES = tests/unit/dns/test_heap.c $(heap)
tests_unit_dns_test_heap_LDFLAGS = $(WRAP_HEAP)
tests_unit_dns_test_zone_LDADD = libdns_io.a libbase_io.a $(LDADD)
