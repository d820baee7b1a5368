noinst_LIBRARIES += libconfig.a
libconfig_a_SOURCES = \
	src/config/config.h \
	src/config/docgen.c \
	src/config/forward.c \
	src/config/import.c \
	src/config/ini.c \
	src/config/ini.h \
	src/config/lists.c \
	src/config/load.c \
	src/config/notify.c \
	src/config/option.h \
	src/config/options.c \
	src/config/values.c \
	src/config/verify.c \
	src/config/verify.h \
	src/config/verify_etcd.c
