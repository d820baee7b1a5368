unit_tests += \
	tests/unit/platform/config/test_documents \
	tests/unit/platform/config/test_memory \
	tests/unit/platform/config/test_options \
	tests/unit/platform/config/test_regions \
	tests/unit/platform/config/test_rules \
	tests/unit/platform/config/test_shared \
	tests/unit/platform/config/test_text \
	tests/unit/platform/config/test_upstream_inih

config_fixture = tests/unit/platform/config/config_fixture.c tests/unit/platform/config/config_fixture.h src/daemon/schema.c

tests_unit_platform_config_test_documents_SOURCES = tests/unit/platform/config/test_documents.c $(source_file) $(config_fixture)
tests_unit_platform_config_test_memory_SOURCES = tests/unit/platform/config/test_memory.c src/daemon/schema.c $(heap)
tests_unit_platform_config_test_memory_LDFLAGS = $(WRAP_HEAP)
tests_unit_platform_config_test_options_SOURCES = tests/unit/platform/config/test_options.c $(config_fixture)
tests_unit_platform_config_test_rules_SOURCES = tests/unit/platform/config/test_rules.c $(config_fixture)
tests_unit_platform_config_test_shared_SOURCES = tests/unit/platform/config/test_shared.c src/daemon/schema.c $(heap)
tests_unit_platform_config_test_shared_LDFLAGS = $(WRAP_HEAP)
tests_unit_platform_config_test_text_SOURCES = tests/unit/platform/config/test_text.c $(config_fixture)
tests_unit_platform_config_test_text_LDADD = libconfig_io.a libbase_io.a $(LDADD)
tests_unit_platform_config_test_upstream_inih_SOURCES = $(tests_unit_platform_config_test_text_SOURCES) src/platform/config/ini.c \
	tests/unit/platform/config/upstream_inih/fake.c tests/unit/platform/config/upstream_inih/ini.h
tests_unit_platform_config_test_upstream_inih_CPPFLAGS = $(AM_CPPFLAGS) -I$(top_srcdir)/tests/unit/platform/config/upstream_inih
tests_unit_platform_config_test_upstream_inih_LDADD = $(tests_unit_platform_config_test_text_LDADD)
tests_unit_platform_config_test_regions_SOURCES = tests/unit/platform/config/test_regions.c $(heap)
tests_unit_platform_config_test_regions_LDFLAGS = $(WRAP_HEAP)
