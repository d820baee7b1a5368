noinst_LIBRARIES += libforward.a
libforward_a_SOURCES = \
	src/nameserver/forward/cache.c \
	src/nameserver/forward/cache.h \
	src/nameserver/forward/chain.c \
	src/nameserver/forward/chain.h \
	src/nameserver/forward/chase.c \
	src/nameserver/forward/chase.h \
	src/nameserver/forward/defaults.c \
	src/nameserver/forward/defaults.h \
	src/nameserver/forward/delegation.c \
	src/nameserver/forward/delegation.h \
	src/nameserver/forward/failover.c \
	src/nameserver/forward/failover.h \
	src/nameserver/forward/forward.c \
	src/nameserver/forward/forward.h \
	src/nameserver/forward/inflight.h \
	src/nameserver/forward/host_ptr.c \
	src/nameserver/forward/host_ptr.h \
	src/nameserver/forward/loop.c \
	src/nameserver/forward/loop.h \
	src/nameserver/forward/metrics.c \
	src/nameserver/forward/options.c \
	src/nameserver/forward/options.h \
	src/nameserver/forward/rename.c \
	src/nameserver/forward/rename.h \
	src/nameserver/forward/retry.c \
	src/nameserver/forward/retry.h \
	src/nameserver/forward/share.c \
	src/nameserver/forward/share.h \
	src/nameserver/forward/special.c \
	src/nameserver/forward/special.h \
	src/nameserver/forward/stale.c \
	src/nameserver/forward/stale.h \
	src/nameserver/forward/stale_mark.c \
	src/nameserver/forward/stale_mark.h \
	src/nameserver/forward/state.h \
	src/nameserver/forward/submit.c \
	src/nameserver/forward/submit.h \
	src/nameserver/forward/upstream.c \
	src/nameserver/forward/upstream.h \
	src/nameserver/forward/wire.c \
	src/nameserver/forward/wire.h

noinst_LIBRARIES += libforward_io.a
libforward_io_a_SOURCES = \
	src/nameserver/forward/io/acl.h \
	src/nameserver/forward/io/defaults_file.c \
	src/nameserver/forward/io/defaults_file.h \
	src/nameserver/forward/io/module.c \
	src/nameserver/forward/io/module.h \
	src/nameserver/forward/io/monitor.c \
	src/nameserver/forward/io/reach.c \
	src/nameserver/forward/io/reach.h \
	src/nameserver/forward/io/sources.c \
	src/nameserver/forward/io/sources.h \
	src/nameserver/forward/io/transport.c \
	src/nameserver/forward/io/transport.h \
	src/nameserver/forward/io/watch.c \
	src/nameserver/forward/io/watch.h
