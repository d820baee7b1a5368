noinst_LIBRARIES += libpublish.a
libpublish_a_SOURCES = \
	src/publish/configure.c \
	src/publish/failed.c \
	src/publish/instances.c \
	src/publish/lookup.c \
	src/publish/metrics.c \
	src/publish/names.c \
	src/publish/nodes.c \
	src/publish/pick.c \
	src/publish/private.h \
	src/publish/publish.c \
	src/publish/publish.h \
	src/publish/regions.c \
	src/publish/reload_key.c \
	src/publish/resolve.c \
	src/publish/resolve.h \
	src/publish/serial.c \
	src/publish/service.c \
	src/publish/spillover.c \
	src/publish/static.c

noinst_LIBRARIES += libpublish_io.a
libpublish_io_a_SOURCES = \
	src/publish/io/regions.c \
	src/publish/io/regions.h \
	src/publish/io/zones.c \
	src/publish/io/zones.h
