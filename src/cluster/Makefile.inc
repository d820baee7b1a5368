noinst_LIBRARIES += libcluster.a
libcluster_a_SOURCES = \
	src/cluster/cluster.c \
	src/cluster/cluster.h \
	src/cluster/context.c \
	src/cluster/context.h \
	src/cluster/etcd_members.c \
	src/cluster/etcd_members.h \
	src/cluster/fields.c \
	src/cluster/fields.h \
	src/cluster/layout.h \
	src/cluster/health/confirm.c \
	src/cluster/health/confirm.h \
	src/cluster/health/health.c \
	src/cluster/health/health.h \
	src/cluster/health/overlay.c \
	src/cluster/health/overlay.h \
	src/cluster/health/stand_in.c \
	src/cluster/health/stand_in.h \
	src/cluster/membership/copies.c \
	src/cluster/membership/heartbeat.c \
	src/cluster/membership/leader.c \
	src/cluster/membership/liveness.c \
	src/cluster/membership/membership.h \
	src/cluster/membership/messages.c \
	src/cluster/membership/nodes.c \
	src/cluster/membership/private.h \
	src/cluster/membership/session.c \
	src/cluster/store/adopt.c \
	src/cluster/store/audit.c \
	src/cluster/store/barrier.c \
	src/cluster/store/barrier.h \
	src/cluster/store/cleanup.c \
	src/cluster/store/epoch.c \
	src/cluster/store/events.c \
	src/cluster/store/forget.c \
	src/cluster/store/format.c \
	src/cluster/store/freshness.c \
	src/cluster/store/freshness.h \
	src/cluster/store/history.c \
	src/cluster/store/keys.c \
	src/cluster/store/keys.h \
	src/cluster/store/kv.c \
	src/cluster/store/lanes.c \
	src/cluster/store/lanes.h \
	src/cluster/store/pace.c \
	src/cluster/store/pace.h \
	src/cluster/store/private.h \
	src/cluster/store/proxy.c \
	src/cluster/store/record.c \
	src/cluster/store/record.h \
	src/cluster/store/relay.c \
	src/cluster/store/relay.h \
	src/cluster/store/relay_codec.c \
	src/cluster/store/relay_server.c \
	src/cluster/store/replica.c \
	src/cluster/store/replica.h \
	src/cluster/store/settings.c \
	src/cluster/store/settings.h \
	src/cluster/store/store.c \
	src/cluster/store/store.h \
	src/cluster/store/transaction.c \
	src/cluster/store/transaction.h \
	src/cluster/store/updates.c \
	src/cluster/store/updates.h \
	src/cluster/store/writes.c \
	src/cluster/store/writes.h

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
