noinst_LIBRARIES += libetcd.a
# The options are always compiled in, so that a --without-etcd build can reject them with a specific error.
# So is the interface, which the importer refers to.
libetcd_a_SOURCES = \
	src/platform/etcd/etcd.c \
	src/platform/etcd/etcd.h \
	src/platform/etcd/options.c \
	src/platform/etcd/options.h

if WITH_ETCD
noinst_LIBRARIES += libetcd_io.a
libetcd_io_a_SOURCES = \
	src/platform/etcd/io/calls.c \
	src/platform/etcd/io/certificates.c \
	src/platform/etcd/io/client.c \
	src/platform/etcd/io/client.h \
	src/platform/etcd/io/client_private.h \
	src/platform/etcd/io/login.c \
	src/platform/etcd/io/message.c \
	src/platform/etcd/io/message.h \
	src/platform/etcd/io/open.c \
	src/platform/etcd/io/open.h \
	src/platform/etcd/io/rpc.c

# Generated code is compiled without the project's warnings.
noinst_LIBRARIES += libetcd_proto.a
nodist_libetcd_proto_a_SOURCES = proto/etcd.pb-c.c proto/etcd.pb-c.h
libetcd_proto_a_CFLAGS = $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) $(PROTOBUF_C_CFLAGS)
BUILT_SOURCES += $(nodist_libetcd_proto_a_SOURCES)
CLEANFILES += $(nodist_libetcd_proto_a_SOURCES)
EXTRA_DIST += src/platform/etcd/io/etcd.proto

proto/etcd.pb-c.c: src/platform/etcd/io/etcd.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC_C) --proto_path=$(srcdir)/src/platform/etcd/io --c_out=proto etcd.proto
proto/etcd.pb-c.h: proto/etcd.pb-c.c
src/platform/etcd/io/message.$(OBJEXT): proto/etcd.pb-c.h
endif
