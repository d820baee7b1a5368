# System tests run the built programs against real clients under pytest. They start first because they are mostly idle
# and can overlap with the other tests.
TESTS += tests/system/run
dist_check_SCRIPTS += tests/system/run

# The server with bugs that a test can trigger. It is in check_DATA because `make check-one` builds only that.
if FULL_BUILD
check_PROGRAMS += tests/system/rollcalld_with_bugs
check_DATA += tests/system/rollcalld_with_bugs$(EXEEXT)
tests_system_rollcalld_with_bugs_SOURCES = $(rollcalld_SOURCES) tests/lib/fakes/bugs.c
tests_system_rollcalld_with_bugs_LDADD = $(rollcalld_LDADD)
tests_system_rollcalld_with_bugs_LDFLAGS = $(AM_LDFLAGS) -Wl,--wrap=member_index_add,--wrap=snapshot_publish \
	-Wl,--wrap=lookup_instance,--wrap=publish_pick,--wrap=clock_wall_us
endif
