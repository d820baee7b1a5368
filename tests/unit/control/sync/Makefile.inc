unit_tests += \
	tests/unit/control/sync/test_consul \
	tests/unit/control/sync/test_export \
	tests/unit/control/sync/test_import

tests_unit_control_sync_test_export_SOURCES = tests/unit/control/sync/test_export.c $(registry_fixture) \
	$(etcd_model_sources)
tests_unit_control_sync_test_import_SOURCES = tests/unit/control/sync/test_import.c $(etcd_model_sources)
tests_unit_control_sync_test_consul_SOURCES = tests/unit/control/sync/test_consul.c \
	$(virtual_timers) $(fake_log) $(dns_fixture) $(config_fixture)
tests_unit_control_sync_test_consul_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_sync_test_consul_LDFLAGS = $(AM_LDFLAGS) $(WRAP_TIMERS) $(WRAP_LOG)
