noinst_LIBRARIES += libworkers.a
libworkers_a_SOURCES = \
	src/nameserver/workers/counters.h \
	src/nameserver/workers/flush.c \
	src/nameserver/workers/flush.h \
	src/nameserver/workers/metrics.c \
	src/nameserver/workers/module.c \
	src/nameserver/workers/module.h \
	src/nameserver/workers/tcp.c \
	src/nameserver/workers/tcp.h \
	src/nameserver/workers/tcp_conn.c \
	src/nameserver/workers/tcp_private.h \
	src/nameserver/workers/udp.c \
	src/nameserver/workers/udp.h \
	src/nameserver/workers/worker.c \
	src/nameserver/workers/worker.h
