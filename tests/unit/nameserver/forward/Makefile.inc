unit_tests += \
	tests/unit/nameserver/forward/test_cache \
	tests/unit/nameserver/forward/test_cache_entries \
	tests/unit/nameserver/forward/test_chain \
	tests/unit/nameserver/forward/test_chase \
	tests/unit/nameserver/forward/test_clusters \
	tests/unit/nameserver/forward/test_defaults \
	tests/unit/nameserver/forward/test_defaults_file \
	tests/unit/nameserver/forward/test_delegation \
	tests/unit/nameserver/forward/test_failover \
	tests/unit/nameserver/forward/test_flush \
	tests/unit/nameserver/forward/test_forward \
	tests/unit/nameserver/forward/test_loop \
	tests/unit/nameserver/forward/test_module \
	tests/unit/nameserver/forward/test_options \
	tests/unit/nameserver/forward/test_order \
	tests/unit/nameserver/forward/test_rename \
	tests/unit/nameserver/forward/test_retry \
	tests/unit/nameserver/forward/test_share \
	tests/unit/nameserver/forward/test_spoofing \
	tests/unit/nameserver/forward/test_stale \
	tests/unit/nameserver/forward/test_submit \
	tests/unit/nameserver/forward/test_transport \
	tests/unit/nameserver/forward/test_upstream \
	tests/unit/nameserver/forward/test_wire

packets = tests/unit/nameserver/forward/packets.c tests/unit/nameserver/forward/packets.h
upstreams = tests/unit/nameserver/forward/upstreams.c tests/unit/nameserver/forward/upstreams.h $(packets)

tests_unit_nameserver_forward_test_cache_SOURCES = tests/unit/nameserver/forward/test_cache.c $(heap) $(upstreams)
tests_unit_nameserver_forward_test_cache_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_forward_test_cache_entries_SOURCES = tests/unit/nameserver/forward/test_cache_entries.c $(heap) $(packets)
tests_unit_nameserver_forward_test_cache_entries_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_forward_test_chain_SOURCES = tests/unit/nameserver/forward/test_chain.c $(upstreams)
tests_unit_nameserver_forward_test_chase_SOURCES = tests/unit/nameserver/forward/test_chase.c $(upstreams)
tests_unit_nameserver_forward_test_clusters_SOURCES = tests/unit/nameserver/forward/test_clusters.c $(upstreams)
tests_unit_nameserver_forward_test_defaults_file_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_nameserver_forward_test_delegation_SOURCES = tests/unit/nameserver/forward/test_delegation.c $(upstreams)
tests_unit_nameserver_forward_test_failover_SOURCES = tests/unit/nameserver/forward/test_failover.c $(upstreams)
tests_unit_nameserver_forward_test_flush_SOURCES = tests/unit/nameserver/forward/test_flush.c $(upstreams)
tests_unit_nameserver_forward_test_forward_SOURCES = tests/unit/nameserver/forward/test_forward.c $(heap) $(upstreams)
tests_unit_nameserver_forward_test_forward_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_forward_test_loop_SOURCES = tests/unit/nameserver/forward/test_loop.c $(upstreams)
tests_unit_nameserver_forward_test_module_SOURCES = tests/unit/nameserver/forward/test_module.c $(fake_log) \
	$(config_fixture) $(upstreams)
tests_unit_nameserver_forward_test_module_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_nameserver_forward_test_module_LDFLAGS = $(WRAP_LOG) -Wl,--wrap=resolver_configure \
	-Wl,--wrap=name_servers_read,--wrap=name_servers_read_records \
	-Wl,--wrap=defaults_file_read,--wrap=defaults_file_write
tests_unit_nameserver_forward_test_options_SOURCES = tests/unit/nameserver/forward/test_options.c $(config_fixture)
tests_unit_nameserver_forward_test_order_SOURCES = tests/unit/nameserver/forward/test_order.c $(upstreams)
tests_unit_nameserver_forward_test_rename_SOURCES = tests/unit/nameserver/forward/test_rename.c $(packets)
tests_unit_nameserver_forward_test_retry_SOURCES = tests/unit/nameserver/forward/test_retry.c $(upstreams)
tests_unit_nameserver_forward_test_share_SOURCES = tests/unit/nameserver/forward/test_share.c $(upstreams)
tests_unit_nameserver_forward_test_spoofing_SOURCES = tests/unit/nameserver/forward/test_spoofing.c $(upstreams)
tests_unit_nameserver_forward_test_stale_SOURCES = tests/unit/nameserver/forward/test_stale.c $(upstreams)
tests_unit_nameserver_forward_test_submit_SOURCES = tests/unit/nameserver/forward/test_submit.c $(upstreams)
tests_unit_nameserver_forward_test_transport_SOURCES = tests/unit/nameserver/forward/test_transport.c $(dns_fixture) $(heap) $(packets)
tests_unit_nameserver_forward_test_transport_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_nameserver_forward_test_transport_LDFLAGS = $(WRAP_HEAP) -Wl,--wrap=send,--wrap=recv,--wrap=getrandom
tests_unit_nameserver_forward_test_upstream_SOURCES = tests/unit/nameserver/forward/test_upstream.c $(upstreams)
tests_unit_nameserver_forward_test_wire_SOURCES = tests/unit/nameserver/forward/test_wire.c $(packets)
