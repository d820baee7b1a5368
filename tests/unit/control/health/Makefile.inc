unit_tests += \
	tests/unit/control/health/test_guard \
	tests/unit/control/health/test_options \
	tests/unit/control/health/test_persistent \
	tests/unit/control/health/test_probe_grpc \
	tests/unit/control/health/test_probe_net \
	tests/unit/control/health/test_probe_script \
	tests/unit/control/health/test_responses \
	tests/unit/control/health/test_scheduler \
	tests/unit/control/health/test_suspicion \
	tests/unit/control/health/test_syn_pace

probe_fixture = tests/unit/control/health/probe_fixture.c tests/unit/control/health/probe_fixture.h

tests_unit_control_health_test_probe_grpc_SOURCES = tests/unit/control/health/test_probe_grpc.c $(grpc_target) $(probe_fixture)
tests_unit_control_health_test_probe_grpc_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_health_test_probe_net_SOURCES = tests/unit/control/health/test_probe_net.c $(http_target) $(probe_fixture)
tests_unit_control_health_test_probe_net_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_health_test_probe_script_SOURCES = tests/unit/control/health/test_probe_script.c $(probe_fixture) $(heap)
tests_unit_control_health_test_probe_script_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_health_test_probe_script_LDFLAGS = $(WRAP_HEAP)
tests_unit_control_health_test_options_SOURCES = tests/unit/control/health/test_options.c $(config_fixture)
tests_unit_control_health_test_persistent_SOURCES = tests/unit/control/health/test_persistent.c $(heap) \
	$(virtual_timers)
tests_unit_control_health_test_persistent_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_health_test_persistent_LDFLAGS = $(WRAP_HEAP) $(WRAP_TIMERS)
tests_unit_control_health_test_suspicion_SOURCES = tests/unit/control/health/test_suspicion.c $(registry_fixture)
