noinst_LIBRARIES += libhostnames.a
libhostnames_a_SOURCES = \
	src/nameserver/hostnames/cache.c \
	src/nameserver/hostnames/cache.h \
	src/nameserver/hostnames/instances.c \
	src/nameserver/hostnames/instances.h \
	src/nameserver/hostnames/metrics.c \
	src/nameserver/hostnames/response.c \
	src/nameserver/hostnames/response.h

noinst_LIBRARIES += libhostnames_io.a
libhostnames_io_a_SOURCES = \
	src/nameserver/hostnames/io/cares.c \
	src/nameserver/hostnames/io/cares.h
