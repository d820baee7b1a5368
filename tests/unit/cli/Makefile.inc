unit_tests += \
	tests/unit/cli/doctor/test_host_files \
	tests/unit/cli/doctor/test_server \
	tests/unit/cli/doctor/test_snippet \
	tests/unit/cli/export/test_catalog \
	tests/unit/cli/export/test_follow \
	tests/unit/cli/export/test_format \
	tests/unit/cli/export/test_output \
	tests/unit/cli/test_cluster_status \
	tests/unit/cli/test_commands \
	tests/unit/cli/test_documents \
	tests/unit/cli/test_keepalive \
	tests/unit/cli/test_text \
	tests/unit/cli/virtual/test_connections \
	tests/unit/cli/virtual/test_loader \
	tests/unit/cli/virtual/test_netfilter

tests_unit_cli_doctor_test_host_files_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_doctor_test_server_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_doctor_test_server_LDFLAGS = -Wl,--wrap=dns_query,--wrap=screen_print,--wrap=client_open \
	-Wl,--wrap=client_call,--wrap=client_server_address,--wrap=client_local_address
tests_unit_cli_doctor_test_snippet_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_catalog_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_follow_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_follow_LDFLAGS = -Wl,--wrap=clock_mono_ms,--wrap=poll,--wrap=__poll_chk,--wrap=cli_fail \
	-Wl,--wrap=cli_fail_err,--wrap=client_open,--wrap=client_close,--wrap=client_failover,--wrap=client_call \
	-Wl,--wrap=client_send,--wrap=client_receive,--wrap=signals_block,--wrap=signals_wait,--wrap=sd_notify_send
tests_unit_cli_export_test_format_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_export_test_output_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_cluster_status_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_commands_LDADD = $(rollcall_LDADD) $(CMOCKA_LIBS)
tests_unit_cli_test_commands_LDFLAGS = -Wl,--wrap=client_open,--wrap=client_call,--wrap=client_send \
	-Wl,--wrap=client_may_use,--wrap=sleep,--wrap=reach_check_rules,--wrap=getifaddrs
tests_unit_cli_test_documents_SOURCES = tests/unit/cli/test_documents.c $(source_file)
tests_unit_cli_test_documents_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_keepalive_SOURCES = tests/unit/cli/test_keepalive.c $(client_network)
tests_unit_cli_test_keepalive_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_test_keepalive_LDFLAGS = $(WRAP_CLIENT_NETWORK) \
	-Wl,--wrap=cli_fail,--wrap=cli_fail_err,--wrap=client_settings_reload,--wrap=own_address_update,--wrap=sd_notify_send
tests_unit_cli_test_text_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_connections_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_connections_LDFLAGS = -Wl,--wrap=clock_mono_ms,--wrap=cli_fail,--wrap=close
tests_unit_cli_virtual_test_loader_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_loader_LDFLAGS = -Wl,--wrap=clock_mono_ms,--wrap=cli_fail,--wrap=client_call \
	-Wl,--wrap=getifaddrs,--wrap=freeifaddrs,--wrap=file_read,--wrap=file_replace
tests_unit_cli_virtual_test_netfilter_LDADD = $(CLI_LIBS) libbase_io.a $(LDADD)
tests_unit_cli_virtual_test_netfilter_LDFLAGS = -Wl,--wrap=execvp,--wrap=socket,--wrap=bind
