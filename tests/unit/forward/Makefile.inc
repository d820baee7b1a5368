unit_tests += \
	tests/unit/forward/test_cache \
	tests/unit/forward/test_chase \
	tests/unit/forward/test_failover \
	tests/unit/forward/test_forward \
	tests/unit/forward/test_loop \
	tests/unit/forward/test_options \
	tests/unit/forward/test_spoofing

upstreams = tests/unit/forward/upstreams.c tests/unit/forward/upstreams.h

tests_unit_forward_test_cache_SOURCES = tests/unit/forward/test_cache.c $(heap) $(upstreams)
tests_unit_forward_test_cache_LDFLAGS = $(WRAP_HEAP)
tests_unit_forward_test_chase_SOURCES = tests/unit/forward/test_chase.c $(upstreams)
tests_unit_forward_test_failover_SOURCES = tests/unit/forward/test_failover.c $(upstreams)
tests_unit_forward_test_forward_SOURCES = tests/unit/forward/test_forward.c $(heap) $(upstreams)
tests_unit_forward_test_forward_LDFLAGS = $(WRAP_HEAP)
tests_unit_forward_test_loop_SOURCES = tests/unit/forward/test_loop.c $(upstreams)
tests_unit_forward_test_spoofing_SOURCES = tests/unit/forward/test_spoofing.c $(upstreams)
tests_unit_forward_test_options_SOURCES = tests/unit/forward/test_options.c $(config_fixture)
