# The life of accepted data; see journey.h. The client runs in the same process as the server.
journey_sources = \
	tests/fuzz/journey/backup.c \
	tests/fuzz/journey/client.c \
	tests/fuzz/journey/exports.c \
	tests/fuzz/journey/journey.c \
	tests/fuzz/journey/journey.h \
	tests/fuzz/journey/reads.c \
	tests/fuzz/journey/restart.c \
	tests/fuzz/journey/server.c \
	tests/fuzz/journey/server.h \
	tests/fuzz/journey/spelling.c \
	tests/fuzz/journey/spelling.h \
	tests/fuzz/journey/steps.c \
	src/daemon/schema.c $(dns_fixture) $(http_fixture) $(protocol_fixture)
journey_libs = $(CLI_LIBS) $(IO_LIBS)
WRAP_JOURNEY = $(AM_LDFLAGS) -Wl,--wrap=connect,--wrap=transport_read,--wrap=transport_write

check_PROGRAMS += tests/fuzz/journey/test_journey
TESTS += tests/fuzz/journey/test_journey
tests_fuzz_journey_test_journey_SOURCES = tests/fuzz/journey/test_journey.c $(journey_sources)
tests_fuzz_journey_test_journey_LDADD = $(journey_libs)
tests_fuzz_journey_test_journey_LDFLAGS = $(WRAP_JOURNEY)

# The seeds take the place of a corpus, so only libFuzzer needs this program.
if FUZZING_ON
check_PROGRAMS += tests/fuzz/fuzz_journey
endif
tests_fuzz_fuzz_journey_SOURCES = tests/fuzz/fuzz_journey.c $(journey_sources)
tests_fuzz_fuzz_journey_LDADD = $(journey_libs) $(FUZZ_ENGINE)
tests_fuzz_fuzz_journey_LDFLAGS = $(WRAP_JOURNEY)
