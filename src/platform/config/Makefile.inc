noinst_LIBRARIES += libconfig.a
libconfig_a_SOURCES = \
	src/platform/config/client.c \
	src/platform/config/client.h \
	src/platform/config/config.h \
	src/platform/config/digest.c \
	src/platform/config/digest.h \
	src/platform/config/docgen.c \
	src/platform/config/ini.c \
	src/platform/config/ini.h \
	src/platform/config/lists.c \
	src/platform/config/load.c \
	src/platform/config/names.c \
	src/platform/config/option.h \
	src/platform/config/options.c \
	src/platform/config/options_dns.c \
	src/platform/config/regions.c \
	src/platform/config/regions.h \
	src/platform/config/shared.c \
	src/platform/config/shared.h \
	src/platform/config/values.c \
	src/platform/config/virtual.c \
	src/platform/config/virtual.h

noinst_LIBRARIES += libconfig_io.a
libconfig_io_a_SOURCES = src/platform/config/io/file.c src/platform/config/io/file.h
