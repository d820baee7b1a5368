noinst_LIBRARIES += libnet.a
libnet_a_SOURCES = \
	src/net/accept.c \
	src/net/accept.h \
	src/net/acl.c \
	src/net/acl.h \
	src/net/curl_loop.c \
	src/net/curl_loop.h \
	src/net/dial.c \
	src/net/dial.h \
	src/net/grpc.c \
	src/net/grpc.h \
	src/net/grpc_private.h \
	src/net/grpc_wire.c \
	src/net/inherited.c \
	src/net/inherited.h \
	src/net/listen.c \
	src/net/listen.h \
	src/net/netconf.c \
	src/net/netconf.h \
	src/net/sockets.c \
	src/net/sockets.h \
	src/net/sockopt.c \
	src/net/sockopt.h \
	src/net/tls.c \
	src/net/tls.h
