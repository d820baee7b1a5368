unit_tests += \
	tests/unit/control/notify/test_notifier \
	tests/unit/control/notify/test_notify \
	tests/unit/control/notify/test_options \
	tests/unit/control/notify/test_requests \
	tests/unit/control/notify/test_shortening \
	tests/unit/control/notify/test_state \
	tests/unit/control/notify/test_text
slow_tests += tests/unit/control/notify/test_shares$(EXEEXT)

notify_fixture = tests/unit/control/notify/notify_fixture.c tests/unit/control/notify/notify_fixture.h $(dns_fixture)

tests_unit_control_notify_test_notifier_SOURCES = tests/unit/control/notify/test_notifier.c $(heap)
tests_unit_control_notify_test_notifier_LDADD = $(IO_LIBS) $(CMOCKA_LIBS)
tests_unit_control_notify_test_notifier_LDFLAGS = $(WRAP_HEAP)
tests_unit_control_notify_test_notify_SOURCES = tests/unit/control/notify/test_notify.c $(notify_fixture)
tests_unit_control_notify_test_requests_SOURCES = tests/unit/control/notify/test_requests.c $(notify_fixture)
tests_unit_control_notify_test_shares_SOURCES = tests/unit/control/notify/test_shares.c $(notify_fixture)
tests_unit_control_notify_test_shortening_SOURCES = tests/unit/control/notify/test_shortening.c $(notify_fixture)
tests_unit_control_notify_test_state_SOURCES = tests/unit/control/notify/test_state.c $(notify_fixture)
tests_unit_control_notify_test_options_SOURCES = tests/unit/control/notify/test_options.c $(config_fixture)
