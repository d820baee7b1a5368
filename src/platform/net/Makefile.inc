# The client also uses these.
noinst_LIBRARIES += libnet_tls.a
libnet_tls_a_SOURCES = \
	src/platform/net/dial_blocking.c \
	src/platform/net/dial_blocking.h \
	src/platform/net/dial_error.c \
	src/platform/net/dial_error.h \
	src/platform/net/dns_socket.c \
	src/platform/net/dns_socket.h \
	src/platform/net/hostnet/hostnet.c \
	src/platform/net/hostnet/hostnet.h \
	src/platform/net/hostnet/kernel.h \
	src/platform/net/hostnet/netlink.c \
	src/platform/net/netlink.c \
	src/platform/net/netlink.h \
	src/platform/net/open_ports.c \
	src/platform/net/open_ports.h \
	src/platform/net/peer_user.c \
	src/platform/net/peer_user.h \
	src/platform/net/socket_address.h \
	src/platform/net/sockopt.c \
	src/platform/net/sockopt.h \
	src/platform/net/tls.c \
	src/platform/net/tls.h \
	src/platform/net/tls_groups.c \
	src/platform/net/tls_groups.h

if WITH_AGENT
noinst_LIBRARIES += libnet.a
libnet_a_SOURCES = \
	src/platform/net/accept.c \
	src/platform/net/accept.h \
	src/platform/net/acl.c \
	src/platform/net/acl.h \
	src/platform/net/admission.c \
	src/platform/net/admission.h \
	src/platform/net/curl_loop.c \
	src/platform/net/curl_loop.h \
	src/platform/net/dial.c \
	src/platform/net/dial.h \
	src/platform/net/grpc.c \
	src/platform/net/grpc.h \
	src/platform/net/grpc_private.h \
	src/platform/net/grpc_wire.c \
	src/platform/net/handshakes.c \
	src/platform/net/handshakes.h \
	src/platform/net/hostnet/choice.c \
	src/platform/net/hostnet/choice.h \
	src/platform/net/hostnet/clients.c \
	src/platform/net/hostnet/clients.h \
	src/platform/net/hostnet/default_address.c \
	src/platform/net/hostnet/default_address.h \
	src/platform/net/hostnet/module.c \
	src/platform/net/hostnet/module.h \
	src/platform/net/inherited.c \
	src/platform/net/inherited.h \
	src/platform/net/listen.c \
	src/platform/net/listen.h \
	src/platform/net/name_servers.c \
	src/platform/net/name_servers.h \
	src/platform/net/sockets.c \
	src/platform/net/sockets.h
endif
