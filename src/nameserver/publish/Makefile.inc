noinst_LIBRARIES += libpublish.a
libpublish_a_SOURCES = \
	src/nameserver/publish/configure.c \
	src/nameserver/publish/failed.c \
	src/nameserver/publish/instances.c \
	src/nameserver/publish/lookup.c \
	src/nameserver/publish/membership.c \
	src/nameserver/publish/metrics.c \
	src/nameserver/publish/names.c \
	src/nameserver/publish/nodes.c \
	src/nameserver/publish/pick.c \
	src/nameserver/publish/private.h \
	src/nameserver/publish/publish.c \
	src/nameserver/publish/publish.h \
	src/nameserver/publish/regions.c \
	src/nameserver/publish/reload_key.c \
	src/nameserver/publish/resolve.c \
	src/nameserver/publish/resolve.h \
	src/nameserver/publish/serial.c \
	src/nameserver/publish/service.c \
	src/nameserver/publish/spillover.c \
	src/nameserver/publish/stated.c \
	src/nameserver/publish/static.c \
	src/nameserver/publish/static_text.c \
	src/nameserver/publish/targets.c \
	src/nameserver/publish/targets.h \
	src/nameserver/publish/virtual.c \
	src/nameserver/publish/virtual.h \
	src/nameserver/publish/withhold.c \
	src/nameserver/publish/zone_names.c

noinst_LIBRARIES += libpublish_io.a
libpublish_io_a_SOURCES = \
	src/nameserver/publish/io/regions.c \
	src/nameserver/publish/io/regions.h \
	src/nameserver/publish/io/zones.c \
	src/nameserver/publish/io/zones.h
