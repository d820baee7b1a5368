unit_tests += \
	tests/unit/platform/etcd/test_client \
	tests/unit/platform/etcd/test_options

tests_unit_platform_etcd_test_client_SOURCES = tests/unit/platform/etcd/test_client.c $(grpc_target) $(heap)
tests_unit_platform_etcd_test_client_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_etcd_test_client_LDFLAGS = $(WRAP_HEAP)
tests_unit_platform_etcd_test_options_SOURCES = tests/unit/platform/etcd/test_options.c $(config_fixture)
