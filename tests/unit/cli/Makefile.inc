unit_tests += \
	tests/unit/cli/doctor/test_host_files \
	tests/unit/cli/doctor/test_server \
	tests/unit/cli/doctor/test_snippet \
	tests/unit/cli/export/test_catalog \
	tests/unit/cli/export/test_format \
	tests/unit/cli/export/test_output \
	tests/unit/cli/register/test_keepalive \
	tests/unit/cli/status/test_cluster_status \
	tests/unit/cli/test_commands \
	tests/unit/cli/test_documents \
	tests/unit/cli/test_text

tests_unit_cli_doctor_test_host_files_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_doctor_test_server_SOURCES = tests/unit/cli/doctor/test_server.c $(client_network) $(capture)
tests_unit_cli_doctor_test_server_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_doctor_test_server_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=dns_query
tests_unit_cli_doctor_test_snippet_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_catalog_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_format_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_output_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_status_test_cluster_status_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_commands_SOURCES = tests/unit/cli/test_commands.c $(client_network) $(capture)
tests_unit_cli_test_commands_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_test_commands_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=getifaddrs
tests_unit_cli_test_documents_SOURCES = tests/unit/cli/test_documents.c $(source_file)
tests_unit_cli_test_documents_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_register_test_keepalive_SOURCES = tests/unit/cli/register/test_keepalive.c $(client_network) $(capture)
tests_unit_cli_register_test_keepalive_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_register_test_keepalive_LDFLAGS = $(WRAP_CLIENT_NETWORK)
tests_unit_cli_test_text_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
