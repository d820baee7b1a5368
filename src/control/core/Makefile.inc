noinst_LIBRARIES += libcore.a
libcore_a_SOURCES = \
	src/control/core/core.c \
	src/control/core/core.h \
	src/control/core/registration.c \
	src/control/core/registration.h

noinst_LIBRARIES += libcore_io.a
libcore_io_a_SOURCES = \
	src/control/core/io/log.c \
	src/control/core/io/log.h \
	src/control/core/io/probes.c \
	src/control/core/io/probes.h
