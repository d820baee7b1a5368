unit_tests += \
	tests/unit/cli/doctor/test_host_files \
	tests/unit/cli/doctor/test_server \
	tests/unit/cli/doctor/test_snippet \
	tests/unit/cli/export/test_catalog \
	tests/unit/cli/export/test_format \
	tests/unit/cli/export/test_output \
	tests/unit/cli/test_cluster_status \
	tests/unit/cli/test_commands \
	tests/unit/cli/test_documents \
	tests/unit/cli/test_keepalive \
	tests/unit/cli/test_text \
	tests/unit/cli/virtual/test_connections \
	tests/unit/cli/virtual/test_netfilter \
	tests/unit/cli/virtual/test_table

tests_unit_cli_doctor_test_host_files_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_doctor_test_server_SOURCES = tests/unit/cli/doctor/test_server.c $(client_network) $(capture)
tests_unit_cli_doctor_test_server_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_doctor_test_server_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=dns_query
tests_unit_cli_doctor_test_snippet_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_catalog_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_format_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_output_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_cluster_status_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_commands_SOURCES = tests/unit/cli/test_commands.c $(client_network) $(capture)
tests_unit_cli_test_commands_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_test_commands_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=getifaddrs
tests_unit_cli_test_documents_SOURCES = tests/unit/cli/test_documents.c $(source_file)
tests_unit_cli_test_documents_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_keepalive_SOURCES = tests/unit/cli/test_keepalive.c $(client_network) $(capture)
tests_unit_cli_test_keepalive_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_keepalive_LDFLAGS = $(WRAP_CLIENT_NETWORK)
tests_unit_cli_test_text_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_connections_SOURCES = tests/unit/cli/virtual/test_connections.c $(fake_clock)
tests_unit_cli_virtual_test_connections_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_netfilter_SOURCES = tests/unit/cli/virtual/test_netfilter.c $(fake_clock) $(capture)
tests_unit_cli_virtual_test_netfilter_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_table_SOURCES = tests/unit/cli/virtual/test_table.c $(client_network) $(capture)
tests_unit_cli_virtual_test_table_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_table_LDFLAGS = $(WRAP_CLIENT_NETWORK) -Wl,--wrap=getifaddrs,--wrap=freeifaddrs
