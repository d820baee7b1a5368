unit_tests += \
	tests/unit/base/test_arena \
	tests/unit/base/test_backoff \
	tests/unit/base/test_buf \
	tests/unit/base/test_fair \
	tests/unit/base/test_file \
	tests/unit/base/test_host_port \
	tests/unit/base/test_map \
	tests/unit/base/test_metrics \
	tests/unit/base/test_nearest \
	tests/unit/base/test_number \
	tests/unit/base/test_period \
	tests/unit/base/test_rcu \
	tests/unit/base/test_text \
	tests/unit/base/test_wheel \
	tests/unit/base/test_xalloc

tests_unit_base_test_file_LDADD = libbase_io.a $(LDADD)
tests_unit_base_test_file_LDFLAGS = -Wl,--wrap=fsync
tests_unit_base_test_period_LDADD = libbase_io.a $(LDADD)
tests_unit_base_test_rcu_SOURCES = tests/unit/base/test_rcu.c $(heap) $(dns_fixture)
tests_unit_base_test_rcu_LDFLAGS = $(WRAP_HEAP)
tests_unit_base_test_text_LDADD = libbase_io.a $(LDADD)
