noinst_LIBRARIES += libresolver.a
libresolver_a_SOURCES = \
	src/resolver/cache.c \
	src/resolver/cache.h \
	src/resolver/instances.c \
	src/resolver/instances.h \
	src/resolver/metrics.c \
	src/resolver/response.c \
	src/resolver/response.h

noinst_LIBRARIES += libresolver_io.a
libresolver_io_a_SOURCES = \
	src/resolver/io/cares.c \
	src/resolver/io/cares.h
