unit_tests += \
	tests/unit/answer/db/test_spillover \
	tests/unit/answer/db/test_table \
	tests/unit/answer/db/test_wrr \
	tests/unit/answer/test_answer \
	tests/unit/answer/test_balance \
	tests/unit/answer/test_differential \
	tests/unit/answer/test_edge_cases \
	tests/unit/answer/test_failover \
	tests/unit/answer/test_rrl \
	tests/unit/answer/test_shares

tests_unit_answer_db_test_wrr_SOURCES = tests/unit/answer/db/test_wrr.c $(heap)
tests_unit_answer_db_test_wrr_LDFLAGS = $(WRAP_HEAP)
tests_unit_answer_test_answer_SOURCES = tests/unit/answer/test_answer.c $(dns_fixture)
tests_unit_answer_test_balance_SOURCES = tests/unit/answer/test_balance.c $(dns_fixture)
tests_unit_answer_test_differential_SOURCES = tests/unit/answer/test_differential.c \
	tests/unit/answer/reference.c tests/unit/answer/reference.h tests/unit/answer/reference_names.c \
	tests/unit/answer/reference_private.h $(dns_fixture)
tests_unit_answer_test_edge_cases_SOURCES = tests/unit/answer/test_edge_cases.c $(dns_fixture)
tests_unit_answer_test_failover_SOURCES = tests/unit/answer/test_failover.c $(dns_fixture)
tests_unit_answer_test_shares_SOURCES = tests/unit/answer/test_shares.c \
	tests/unit/answer/sorters.c tests/unit/answer/sorters.h $(dns_fixture)
