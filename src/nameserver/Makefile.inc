noinst_LIBRARIES += libnameserver.a
libnameserver_a_SOURCES = \
	src/nameserver/counters.h \
	src/nameserver/flush.c \
	src/nameserver/flush.h \
	src/nameserver/metrics.c \
	src/nameserver/module.c \
	src/nameserver/module.h \
	src/nameserver/tcp.c \
	src/nameserver/tcp.h \
	src/nameserver/tcp_conn.c \
	src/nameserver/tcp_private.h \
	src/nameserver/udp.c \
	src/nameserver/udp.h \
	src/nameserver/worker.c \
	src/nameserver/worker.h
