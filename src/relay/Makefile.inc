# It links no shared library but libc, so that it can start when rollcalld cannot.
pkglibexec_PROGRAMS = rollcall-relay
rollcall_relay_SOURCES = \
	src/relay/main.c \
	src/relay/query.c \
	src/relay/query.h
rollcall_relay_LDADD = libforward.a libnet.a libnet_tls.a libsys.a libdns.a libbase_io.a libbase.a
