unit_tests += \
	tests/unit/nameserver/answer/db/test_db \
	tests/unit/nameserver/answer/db/test_members \
	tests/unit/nameserver/answer/db/test_rotation \
	tests/unit/nameserver/answer/db/test_selection \
	tests/unit/nameserver/answer/db/test_spillover \
	tests/unit/nameserver/answer/db/test_table \
	tests/unit/nameserver/answer/db/test_wrr \
	tests/unit/nameserver/answer/test_answer \
	tests/unit/nameserver/answer/test_balance \
	tests/unit/nameserver/answer/test_edge_cases \
	tests/unit/nameserver/answer/test_edns \
	tests/unit/nameserver/answer/test_failover \
	tests/unit/nameserver/answer/test_registered_names \
	tests/unit/nameserver/answer/test_rrl \
	tests/unit/nameserver/answer/test_shares \
	tests/unit/nameserver/answer/test_static_names \
	tests/unit/nameserver/answer/test_window
slow_tests += tests/unit/nameserver/answer/test_differential$(EXEEXT)

exchange = tests/unit/nameserver/answer/exchange.c tests/unit/nameserver/answer/exchange.h $(dns_fixture)

tests_unit_nameserver_answer_db_test_db_SOURCES = tests/unit/nameserver/answer/db/test_db.c $(heap)
tests_unit_nameserver_answer_db_test_db_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_answer_db_test_members_SOURCES = tests/unit/nameserver/answer/db/test_members.c $(heap)
tests_unit_nameserver_answer_db_test_members_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_answer_db_test_wrr_SOURCES = tests/unit/nameserver/answer/db/test_wrr.c $(heap)
tests_unit_nameserver_answer_db_test_wrr_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_answer_test_answer_SOURCES = tests/unit/nameserver/answer/test_answer.c $(dns_fixture)
tests_unit_nameserver_answer_test_balance_SOURCES = tests/unit/nameserver/answer/test_balance.c $(dns_fixture)
tests_unit_nameserver_answer_test_differential_SOURCES = tests/unit/nameserver/answer/test_differential.c \
	tests/unit/nameserver/answer/reference.c tests/unit/nameserver/answer/reference.h tests/unit/nameserver/answer/reference_names.c \
	tests/unit/nameserver/answer/reference_private.h $(dns_fixture)
tests_unit_nameserver_answer_test_edge_cases_SOURCES = tests/unit/nameserver/answer/test_edge_cases.c $(dns_fixture)
tests_unit_nameserver_answer_test_edns_SOURCES = tests/unit/nameserver/answer/test_edns.c $(exchange)
tests_unit_nameserver_answer_test_registered_names_SOURCES = tests/unit/nameserver/answer/test_registered_names.c $(exchange) $(heap)
tests_unit_nameserver_answer_test_registered_names_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_answer_test_static_names_SOURCES = tests/unit/nameserver/answer/test_static_names.c $(exchange) $(heap)
tests_unit_nameserver_answer_test_static_names_LDFLAGS = $(WRAP_HEAP)
tests_unit_nameserver_answer_test_failover_SOURCES = tests/unit/nameserver/answer/test_failover.c $(dns_fixture)
tests_unit_nameserver_answer_test_shares_SOURCES = tests/unit/nameserver/answer/test_shares.c \
	tests/unit/nameserver/answer/sorters.c tests/unit/nameserver/answer/sorters.h $(dns_fixture)
