# tests/fuzz: one harness per input surface.
#
# `make check` replays the corpora; `tests/fuzz/run SECONDS` runs the fuzzers. To add a harness, create fuzz_NAME.c and
# a corpus/NAME directory with at least one input, and list the harness here.

if FUZZING_ON
fuzz_main =
else
fuzz_main = tests/fuzz/replay.c tests/fuzz/harness.h
endif

fuzz_programs = \
	tests/fuzz/fuzz_check_spec \
	tests/fuzz/fuzz_config \
	tests/fuzz/fuzz_consul \
	tests/fuzz/fuzz_container \
	tests/fuzz/fuzz_etcd_message \
	tests/fuzz/fuzz_forward \
	tests/fuzz/fuzz_grpc \
	tests/fuzz/fuzz_http \
	tests/fuzz/fuzz_name \
	tests/fuzz/fuzz_peer_codec \
	tests/fuzz/fuzz_protocol \
	tests/fuzz/fuzz_query \
	tests/fuzz/fuzz_record \
	tests/fuzz/fuzz_resolv_conf \
	tests/fuzz/fuzz_service_file \
	tests/fuzz/fuzz_tokens \
	tests/fuzz/fuzz_zone

tests_fuzz_fuzz_check_spec_SOURCES = tests/fuzz/fuzz_check_spec.c $(fuzz_main)
tests_fuzz_fuzz_check_spec_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_config_SOURCES = tests/fuzz/fuzz_config.c src/daemon/schema.c $(fuzz_main)
tests_fuzz_fuzz_config_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_consul_SOURCES = tests/fuzz/fuzz_consul.c $(dns_fixture) $(fuzz_main)
tests_fuzz_fuzz_consul_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_container_SOURCES = tests/fuzz/fuzz_container.c $(fuzz_main)
tests_fuzz_fuzz_container_LDADD = libcontainer.a $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_etcd_message_SOURCES = tests/fuzz/fuzz_etcd_message.c $(fuzz_main)
tests_fuzz_fuzz_etcd_message_LDADD = $(IO_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_forward_SOURCES = tests/fuzz/fuzz_forward.c $(fuzz_main)
tests_fuzz_fuzz_forward_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_grpc_SOURCES = tests/fuzz/fuzz_grpc.c $(fuzz_main)
tests_fuzz_fuzz_grpc_LDADD = $(IO_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_http_SOURCES = tests/fuzz/fuzz_http.c $(http_fixture) $(fuzz_main)
tests_fuzz_fuzz_http_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_name_SOURCES = tests/fuzz/fuzz_name.c $(fuzz_main)
tests_fuzz_fuzz_name_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_peer_codec_SOURCES = tests/fuzz/fuzz_peer_codec.c $(fuzz_main)
tests_fuzz_fuzz_peer_codec_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_protocol_SOURCES = tests/fuzz/fuzz_protocol.c $(protocol_fixture) $(fuzz_main)
tests_fuzz_fuzz_protocol_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_query_SOURCES = tests/fuzz/fuzz_query.c $(dns_fixture) $(fuzz_main)
tests_fuzz_fuzz_query_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_record_SOURCES = tests/fuzz/fuzz_record.c $(fuzz_main)
tests_fuzz_fuzz_record_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_resolv_conf_SOURCES = tests/fuzz/fuzz_resolv_conf.c $(fuzz_main)
tests_fuzz_fuzz_resolv_conf_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_service_file_SOURCES = tests/fuzz/fuzz_service_file.c $(fuzz_main)
tests_fuzz_fuzz_service_file_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_tokens_SOURCES = tests/fuzz/fuzz_tokens.c $(fuzz_main)
tests_fuzz_fuzz_tokens_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

tests_fuzz_fuzz_zone_SOURCES = tests/fuzz/fuzz_zone.c $(fuzz_main)
tests_fuzz_fuzz_zone_LDADD = $(PURE_LIBS) $(FUZZ_ENGINE)

check_PROGRAMS += $(fuzz_programs)
if !FUZZING_ON
TESTS += $(fuzz_programs)
endif
EXTRA_DIST += tests/fuzz/corpus tests/fuzz/lsan.supp tests/fuzz/run

include tests/fuzz/journey/Makefile.inc
