noinst_LIBRARIES += libcore.a
libcore_a_SOURCES = \
	src/core/core.c \
	src/core/core.h

noinst_LIBRARIES += libcore_io.a
libcore_io_a_SOURCES = \
	src/core/io/log.c \
	src/core/io/log.h \
	src/core/io/probes.c \
	src/core/io/probes.h
