unit_tests += \
	tests/unit/control/sync/test_export \
	tests/unit/control/sync/test_import

tests_unit_control_sync_test_export_SOURCES = tests/unit/control/sync/test_export.c $(heap) $(registry_fixture) \
	$(etcd_model_sources)
tests_unit_control_sync_test_export_LDFLAGS = $(WRAP_HEAP)
tests_unit_control_sync_test_import_SOURCES = tests/unit/control/sync/test_import.c $(etcd_model_sources)
