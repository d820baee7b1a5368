unit_tests += \
	tests/unit/control/alerts/test_alert_event \
	tests/unit/control/alerts/test_history \
	tests/unit/control/alerts/test_host_reports \
	tests/unit/control/alerts/test_rules

tests_unit_control_alerts_test_alert_event_SOURCES = tests/unit/control/alerts/test_alert_event.c $(notify_fixture)
tests_unit_control_alerts_test_host_reports_SOURCES = tests/unit/control/alerts/test_host_reports.c $(notify_fixture)
tests_unit_control_alerts_test_rules_SOURCES = tests/unit/control/alerts/test_rules.c $(notify_fixture)
