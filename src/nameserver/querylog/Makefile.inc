noinst_LIBRARIES += libquerylog.a
libquerylog_a_SOURCES = \
	src/nameserver/querylog/caller_feed.c \
	src/nameserver/querylog/caller_feed.h \
	src/nameserver/querylog/callers.c \
	src/nameserver/querylog/callers.h \
	src/nameserver/querylog/collect.c \
	src/nameserver/querylog/querylog.c \
	src/nameserver/querylog/querylog.h \
	src/nameserver/querylog/ranking.c \
	src/nameserver/querylog/ranking.h \
	src/nameserver/querylog/ring.c \
	src/nameserver/querylog/ring.h

noinst_LIBRARIES += libquerylog_io.a
libquerylog_io_a_SOURCES = \
	src/nameserver/querylog/io/dnstap.h \
	src/nameserver/querylog/io/module.c \
	src/nameserver/querylog/io/module.h
if WITH_DNSTAP
libquerylog_io_a_SOURCES += src/nameserver/querylog/io/dnstap.c

# Generated code is compiled without the project's warnings.
noinst_LIBRARIES += libdnstap_proto.a
nodist_libdnstap_proto_a_SOURCES = proto/dnstap.pb-c.c proto/dnstap.pb-c.h
libdnstap_proto_a_CFLAGS = $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) $(PROTOBUF_C_CFLAGS)
BUILT_SOURCES += $(nodist_libdnstap_proto_a_SOURCES)
CLEANFILES += $(nodist_libdnstap_proto_a_SOURCES)
EXTRA_DIST += src/nameserver/querylog/io/dnstap.proto

proto/dnstap.pb-c.c: src/nameserver/querylog/io/dnstap.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC_C) --proto_path=$(srcdir)/src/nameserver/querylog/io --c_out=proto dnstap.proto
proto/dnstap.pb-c.h: proto/dnstap.pb-c.c
src/nameserver/querylog/io/dnstap.$(OBJEXT): proto/dnstap.pb-c.h
endif
