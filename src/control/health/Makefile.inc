noinst_LIBRARIES += libhealth.a
libhealth_a_SOURCES = \
	src/control/health/budget.c \
	src/control/health/budget.h \
	src/control/health/group.c \
	src/control/health/group.h \
	src/control/health/guard.c \
	src/control/health/guard.h \
	src/control/health/metrics.c \
	src/control/health/options.c \
	src/control/health/options.h \
	src/control/health/own_names.c \
	src/control/health/own_names.h \
	src/control/health/responses.c \
	src/control/health/responses.h \
	src/control/health/scheduler.c \
	src/control/health/scheduler.h \
	src/control/health/suspicion.c \
	src/control/health/suspicion.h \
	src/control/health/syn_judge.c \
	src/control/health/syn_judge.h \
	src/control/health/syn_pace.c \
	src/control/health/syn_pace.h \
	src/control/health/syn_scheduler.c \
	src/control/health/syn_scheduler.h \
	src/control/health/syn_table.c \
	src/control/health/syn_table.h

noinst_LIBRARIES += libhealth_io.a
libhealth_io_a_SOURCES = \
	src/control/health/io/connect_watch.c \
	src/control/health/io/connect_watch.h \
	src/control/health/io/idle.c \
	src/control/health/io/idle.h \
	src/control/health/io/lookups.h \
	src/control/health/io/persistent.c \
	src/control/health/io/persistent.h \
	src/control/health/io/probe_exchange.c \
	src/control/health/io/probe_exchange.h \
	src/control/health/io/probe_grpc.c \
	src/control/health/io/probe_grpc.h \
	src/control/health/io/probe_net.c \
	src/control/health/io/probe_net.h \
	src/control/health/io/probe_script.c \
	src/control/health/io/probe_script.h \
	src/control/health/io/probe_tcp.c \
	src/control/health/io/probe_tcp.h \
	src/control/health/io/prober.c \
	src/control/health/io/prober.h \
	src/control/health/io/request.c \
	src/control/health/io/request.h \
	src/control/health/io/result.c \
	src/control/health/io/result.h \
	src/control/health/io/target.c \
	src/control/health/io/target.h

# Generated code is compiled without the project's warnings.
noinst_LIBRARIES += libhealth_proto.a
nodist_libhealth_proto_a_SOURCES = proto/health.pb-c.c proto/health.pb-c.h
libhealth_proto_a_CFLAGS = $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) $(PROTOBUF_C_CFLAGS)
BUILT_SOURCES += $(nodist_libhealth_proto_a_SOURCES)
CLEANFILES += $(nodist_libhealth_proto_a_SOURCES)
EXTRA_DIST += src/control/health/io/health.proto

proto/health.pb-c.c: src/control/health/io/health.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC_C) --proto_path=$(srcdir)/src/control/health/io --c_out=proto health.proto
proto/health.pb-c.h: proto/health.pb-c.c
src/control/health/io/probe_grpc.$(OBJEXT): proto/health.pb-c.h
