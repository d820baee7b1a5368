noinst_LIBRARIES += libconfig.a
libconfig_a_SOURCES = \
	src/config/client.c \
	src/config/client.h \
	src/config/config.h \
	src/config/digest.c \
	src/config/digest.h \
	src/config/docgen.c \
	src/config/ini.c \
	src/config/ini.h \
	src/config/lists.c \
	src/config/load.c \
	src/config/option.h \
	src/config/options.c \
	src/config/options_dns.c \
	src/config/shared.c \
	src/config/shared.h \
	src/config/values.c

noinst_LIBRARIES += libconfig_io.a
libconfig_io_a_SOURCES = src/config/io/file.c src/config/io/file.h
