noinst_LIBRARIES += libforward.a
libforward_a_SOURCES = \
	src/forward/cache.c \
	src/forward/cache.h \
	src/forward/chain.c \
	src/forward/chain.h \
	src/forward/chase.c \
	src/forward/chase.h \
	src/forward/defaults.c \
	src/forward/defaults.h \
	src/forward/delegation.c \
	src/forward/delegation.h \
	src/forward/failover.c \
	src/forward/failover.h \
	src/forward/forward.c \
	src/forward/forward.h \
	src/forward/inflight.h \
	src/forward/loop.c \
	src/forward/loop.h \
	src/forward/metrics.c \
	src/forward/options.c \
	src/forward/options.h \
	src/forward/rename.c \
	src/forward/rename.h \
	src/forward/retry.c \
	src/forward/retry.h \
	src/forward/share.c \
	src/forward/share.h \
	src/forward/special.c \
	src/forward/special.h \
	src/forward/state.h \
	src/forward/submit.c \
	src/forward/submit.h \
	src/forward/upstream.c \
	src/forward/upstream.h \
	src/forward/wire.c \
	src/forward/wire.h

noinst_LIBRARIES += libforward_io.a
libforward_io_a_SOURCES = \
	src/forward/io/acl.h \
	src/forward/io/defaults_file.c \
	src/forward/io/defaults_file.h \
	src/forward/io/module.c \
	src/forward/io/module.h \
	src/forward/io/monitor.c \
	src/forward/io/reach.c \
	src/forward/io/reach.h \
	src/forward/io/sources.c \
	src/forward/io/sources.h \
	src/forward/io/transport.c \
	src/forward/io/transport.h \
	src/forward/io/watch.c \
	src/forward/io/watch.h
