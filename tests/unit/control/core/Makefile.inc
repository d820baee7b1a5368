unit_tests += tests/unit/control/core/test_core tests/unit/control/core/test_registration

tests_unit_control_core_test_core_SOURCES = tests/unit/control/core/test_core.c $(dns_fixture)
tests_unit_control_core_test_core_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=publish_flush
tests_unit_control_core_test_registration_SOURCES = tests/unit/control/core/test_registration.c $(dns_fixture)
