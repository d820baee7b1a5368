noinst_LIBRARIES += libhealth.a
libhealth_a_SOURCES = \
	src/health/budget.c \
	src/health/budget.h \
	src/health/group.c \
	src/health/group.h \
	src/health/guard.c \
	src/health/guard.h \
	src/health/metrics.c \
	src/health/options.c \
	src/health/options.h \
	src/health/scheduler.c \
	src/health/scheduler.h

noinst_LIBRARIES += libhealth_io.a
libhealth_io_a_SOURCES = \
	src/health/io/connect_watch.c \
	src/health/io/connect_watch.h \
	src/health/io/idle.c \
	src/health/io/idle.h \
	src/health/io/lookups.h \
	src/health/io/probe_grpc.c \
	src/health/io/probe_grpc.h \
	src/health/io/probe_net.c \
	src/health/io/probe_net.h \
	src/health/io/probe_script.c \
	src/health/io/probe_script.h \
	src/health/io/probe_tcp.c \
	src/health/io/probe_tcp.h \
	src/health/io/probe_udp.c \
	src/health/io/probe_udp.h \
	src/health/io/prober.c \
	src/health/io/prober.h \
	src/health/io/request.c \
	src/health/io/request.h \
	src/health/io/target.c \
	src/health/io/target.h

# Generated code is compiled without the project's warnings.
noinst_LIBRARIES += libhealth_proto.a
nodist_libhealth_proto_a_SOURCES = proto/health.pb-c.c proto/health.pb-c.h
libhealth_proto_a_CFLAGS = $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) $(PROTOBUF_C_CFLAGS)
BUILT_SOURCES += $(nodist_libhealth_proto_a_SOURCES)
CLEANFILES += $(nodist_libhealth_proto_a_SOURCES)
EXTRA_DIST += src/health/io/health.proto

proto/health.pb-c.c: src/health/io/health.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC_C) --proto_path=$(srcdir)/src/health/io --c_out=proto health.proto
proto/health.pb-c.h: proto/health.pb-c.c
src/health/io/probe_grpc.$(OBJEXT): proto/health.pb-c.h
