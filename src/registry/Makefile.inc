noinst_LIBRARIES += libregistry.a
libregistry_a_SOURCES = \
	src/registry/changelog.c \
	src/registry/changelog.h \
	src/registry/check.c \
	src/registry/check.h \
	src/registry/cursor.c \
	src/registry/effects.c \
	src/registry/health/check_tags.c \
	src/registry/health/checks.c \
	src/registry/health/flap.c \
	src/registry/health/protection.c \
	src/registry/kv.c \
	src/registry/kv.h \
	src/registry/lease.c \
	src/registry/metrics.c \
	src/registry/op.c \
	src/registry/overdue.c \
	src/registry/override/override.c \
	src/registry/override/override.h \
	src/registry/policy.c \
	src/registry/port_set.c \
	src/registry/port_set.h \
	src/registry/private.h \
	src/registry/proxy.c \
	src/registry/register.c \
	src/registry/registry.c \
	src/registry/registry.h \
	src/registry/removal.c \
	src/registry/replica.c \
	src/registry/resolved.c \
	src/registry/save.c \
	src/registry/services.c \
	src/registry/session.c \
	src/registry/state.c \
	src/registry/static.c \
	src/registry/store.h
