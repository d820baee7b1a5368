unit_tests += \
	tests/unit/nameserver/publish/test_added_names \
	tests/unit/nameserver/publish/test_cache \
	tests/unit/nameserver/publish/test_host_names \
	tests/unit/nameserver/publish/test_interleaving \
	tests/unit/nameserver/publish/test_member_index \
	tests/unit/nameserver/publish/test_membership \
	tests/unit/nameserver/publish/test_moving_names \
	tests/unit/nameserver/publish/test_publish \
	tests/unit/nameserver/publish/test_regions \
	tests/unit/nameserver/publish/test_reload \
	tests/unit/nameserver/publish/test_spillover \
	tests/unit/nameserver/publish/test_virtual
slow_tests += tests/unit/nameserver/publish/test_large$(EXEEXT) tests/unit/nameserver/publish/test_threads$(EXEEXT)

tests_unit_nameserver_publish_test_added_names_SOURCES = tests/unit/nameserver/publish/test_added_names.c $(heap) $(dns_fixture)
tests_unit_nameserver_publish_test_added_names_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_publish_test_cache_SOURCES = tests/unit/nameserver/publish/test_cache.c $(dns_fixture)
tests_unit_nameserver_publish_test_host_names_SOURCES = tests/unit/nameserver/publish/test_host_names.c $(heap) $(exchange)
tests_unit_nameserver_publish_test_host_names_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_publish_test_interleaving_SOURCES = tests/unit/nameserver/publish/test_interleaving.c tests/lib/c/suspend.h $(dns_fixture)
tests_unit_nameserver_publish_test_large_SOURCES = tests/unit/nameserver/publish/test_large.c $(dns_fixture)
tests_unit_nameserver_publish_test_membership_SOURCES = tests/unit/nameserver/publish/test_membership.c $(dns_fixture)
tests_unit_nameserver_publish_test_moving_names_SOURCES = tests/unit/nameserver/publish/test_moving_names.c $(dns_fixture)
tests_unit_nameserver_publish_test_moving_names_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=lookup_instance,--wrap=source_select
tests_unit_nameserver_publish_test_publish_SOURCES = tests/unit/nameserver/publish/test_publish.c $(heap) $(dns_fixture)
tests_unit_nameserver_publish_test_publish_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_publish_test_regions_SOURCES = tests/unit/nameserver/publish/test_regions.c $(heap) $(dns_fixture)
tests_unit_nameserver_publish_test_regions_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_publish_test_reload_SOURCES = tests/unit/nameserver/publish/test_reload.c $(dns_fixture)
tests_unit_nameserver_publish_test_member_index_SOURCES = tests/unit/nameserver/publish/test_member_index.c $(heap)
tests_unit_nameserver_publish_test_member_index_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_publish_test_spillover_SOURCES = tests/unit/nameserver/publish/test_spillover.c $(dns_fixture)
tests_unit_nameserver_publish_test_threads_SOURCES = tests/unit/nameserver/publish/test_threads.c tests/lib/c/suspend.h $(dns_fixture)
tests_unit_nameserver_publish_test_virtual_SOURCES = tests/unit/nameserver/publish/test_virtual.c $(heap) $(dns_fixture)
tests_unit_nameserver_publish_test_virtual_LDFLAGS = $(WRAP_HEAP)
