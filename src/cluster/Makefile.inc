noinst_LIBRARIES += libcluster.a
libcluster_a_SOURCES = \
	src/cluster/adopt.c \
	src/cluster/audit.c \
	src/cluster/checks.c \
	src/cluster/checks.h \
	src/cluster/cluster.c \
	src/cluster/cluster.h \
	src/cluster/confirm.c \
	src/cluster/epoch.c \
	src/cluster/events.c \
	src/cluster/fields.c \
	src/cluster/fields.h \
	src/cluster/freshness.c \
	src/cluster/heartbeat.c \
	src/cluster/history.c \
	src/cluster/keys.c \
	src/cluster/kv.c \
	src/cluster/leader.c \
	src/cluster/liveness.c \
	src/cluster/members.c \
	src/cluster/nodes.c \
	src/cluster/overlay.c \
	src/cluster/private.h \
	src/cluster/record.c \
	src/cluster/record.h \
	src/cluster/replica.c \
	src/cluster/session.c \
	src/cluster/updates.c \
	src/cluster/writes.c

noinst_LIBRARIES += libcluster_io.a
libcluster_io_a_SOURCES = \
	src/cluster/io/metrics.c \
	src/cluster/io/module.c \
	src/cluster/io/module.h \
	src/cluster/io/peers.c \
	src/cluster/io/peers.h \
	src/cluster/io/private.h \
	src/cluster/io/reporter.c \
	src/cluster/io/snapshot.c
