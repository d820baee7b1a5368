noinst_LIBRARIES += libetcd.a
# The options are always compiled in, so that a --without-etcd build can reject them with a specific error.
libetcd_a_SOURCES = src/etcd/options.c src/etcd/options.h

if WITH_ETCD
libetcd_a_SOURCES += \
	src/etcd/etcd.c \
	src/etcd/etcd.h

noinst_LIBRARIES += libetcd_io.a
libetcd_io_a_SOURCES = \
	src/etcd/io/calls.c \
	src/etcd/io/certificates.c \
	src/etcd/io/client.c \
	src/etcd/io/client.h \
	src/etcd/io/client_private.h \
	src/etcd/io/login.c \
	src/etcd/io/message.c \
	src/etcd/io/message.h \
	src/etcd/io/open.c \
	src/etcd/io/open.h \
	src/etcd/io/rpc.c

# Generated code is compiled without the project's warnings.
noinst_LIBRARIES += libetcd_proto.a
nodist_libetcd_proto_a_SOURCES = proto/etcd.pb-c.c proto/etcd.pb-c.h
libetcd_proto_a_CFLAGS = $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) $(PROTOBUF_C_CFLAGS)
BUILT_SOURCES += $(nodist_libetcd_proto_a_SOURCES)
CLEANFILES += $(nodist_libetcd_proto_a_SOURCES)
EXTRA_DIST += src/etcd/io/etcd.proto

proto/etcd.pb-c.c: src/etcd/io/etcd.proto
	$(AM_V_GEN)$(MKDIR_P) proto && $(PROTOC_C) --proto_path=$(srcdir)/src/etcd/io --c_out=proto etcd.proto
proto/etcd.pb-c.h: proto/etcd.pb-c.c
src/etcd/io/message.$(OBJEXT): proto/etcd.pb-c.h
endif
