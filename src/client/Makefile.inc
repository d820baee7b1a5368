noinst_LIBRARIES += libclient.a
libclient_a_SOURCES = \
	src/client/client.c \
	src/client/client.h \
	src/client/cmdline/args.c \
	src/client/cmdline/args.h \
	src/client/cmdline/cmdline.c \
	src/client/cmdline/cmdline.h \
	src/client/cmdline/help.c \
	src/client/cmdline/screen.c \
	src/client/cmdline/screen.h \
	src/client/cmdline/synonyms.c \
	src/client/cmdline/synonyms.h \
	src/client/freshness.c \
	src/client/freshness.h \
	src/client/hello.c \
	src/client/hello.h \
	src/client/lease.c \
	src/client/lease.h \
	src/client/lease_client.c \
	src/client/lease_client.h \
	src/client/machine.c \
	src/client/machine.h \
	src/client/own_address.c \
	src/client/own_address.h \
	src/client/own_server.c \
	src/client/own_server.h \
	src/client/pager.c \
	src/client/pager.h \
	src/client/port_request.c \
	src/client/port_request.h \
	src/client/reply.c \
	src/client/reply.h \
	src/client/server_info.c \
	src/client/server_info.h \
	src/client/settings.c \
	src/client/settings.h \
	src/client/signals.c \
	src/client/signals.h \
	src/client/spec_request.c \
	src/client/spec_request.h \
	src/client/token_file.c \
	src/client/token_file.h

# The server also uses this. It is listed here because a build without the server omits the rest of its directory.
noinst_LIBRARIES += libport_check.a
libport_check_a_SOURCES = src/control/health/io/port_check.c src/control/health/io/port_check.h

CLIENT_LIBS = libclient.a libport_check.a libnet_tls.a libconfig_io.a libconfig.a $(OPENSSL_LIBS) $(INIH_LIBS) $(MNL_LIBS)
