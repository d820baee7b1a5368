unit_tests += \
	tests/unit/platform/net/test_acl \
	tests/unit/platform/net/test_admission \
	tests/unit/platform/net/test_curl_loop \
	tests/unit/platform/net/test_dial \
	tests/unit/platform/net/test_name_servers \
	tests/unit/platform/net/test_grpc \
	tests/unit/platform/net/test_hostnet

tests_unit_platform_net_test_acl_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_admission_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_dial_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_dial_LDFLAGS = -Wl,--wrap=getaddrinfo,--wrap=socket,--wrap=connect
tests_unit_platform_net_test_grpc_SOURCES = tests/unit/platform/net/test_grpc.c $(grpc_target)
tests_unit_platform_net_test_grpc_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_name_servers_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_hostnet_SOURCES = tests/unit/platform/net/test_hostnet.c $(fake_log)
tests_unit_platform_net_test_hostnet_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_hostnet_LDFLAGS = $(WRAP_LOG)
tests_unit_platform_net_test_curl_loop_SOURCES = tests/unit/platform/net/test_curl_loop.c $(http_target) \
	$(virtual_timers)
tests_unit_platform_net_test_curl_loop_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_platform_net_test_curl_loop_LDFLAGS = $(AM_LDFLAGS) $(WRAP_TIMERS) -Wl,--wrap=getaddrinfo
