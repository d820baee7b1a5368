# The client also uses TLS.
noinst_LIBRARIES += libnet_tls.a
libnet_tls_a_SOURCES = \
	src/net/dial_error.c \
	src/net/dial_error.h \
	src/net/tls.c \
	src/net/tls.h

if WITH_AGENT
noinst_LIBRARIES += libnet.a
libnet_a_SOURCES = \
	src/net/accept.c \
	src/net/accept.h \
	src/net/acl.c \
	src/net/acl.h \
	src/net/admission.c \
	src/net/admission.h \
	src/net/curl_loop.c \
	src/net/curl_loop.h \
	src/net/dial.c \
	src/net/dial.h \
	src/net/grpc.c \
	src/net/grpc.h \
	src/net/grpc_private.h \
	src/net/grpc_wire.c \
	src/net/handshakes.c \
	src/net/handshakes.h \
	src/net/hostnet/choice.c \
	src/net/hostnet/choice.h \
	src/net/hostnet/clients.c \
	src/net/hostnet/clients.h \
	src/net/hostnet/default_address.c \
	src/net/hostnet/default_address.h \
	src/net/hostnet/hostnet.c \
	src/net/hostnet/hostnet.h \
	src/net/hostnet/ioctl.c \
	src/net/hostnet/kernel.h \
	src/net/hostnet/module.c \
	src/net/hostnet/module.h \
	src/net/hostnet/netlink.c \
	src/net/inherited.c \
	src/net/inherited.h \
	src/net/listen.c \
	src/net/listen.h \
	src/net/name_servers.c \
	src/net/name_servers.h \
	src/net/sockets.c \
	src/net/sockets.h \
	src/net/sockopt.c \
	src/net/sockopt.h
endif
