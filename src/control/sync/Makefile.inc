noinst_LIBRARIES += libsync.a
libsync_a_SOURCES = \
	src/control/sync/consul.c \
	src/control/sync/consul.h \
	src/control/sync/consul_read.c \
	src/control/sync/export.c \
	src/control/sync/export.h \
	src/control/sync/export_format.c \
	src/control/sync/export_private.h \
	src/control/sync/export_write.c \
	src/control/sync/import.c \
	src/control/sync/import.h \
	src/control/sync/import_private.h \
	src/control/sync/import_read.c \
	src/control/sync/import_sync.c \
	src/control/sync/options.c \
	src/control/sync/options.h

noinst_LIBRARIES += libsync_io.a
libsync_io_a_SOURCES = \
	src/control/sync/io/consul_module.c \
	src/control/sync/io/consul_module.h \
	src/control/sync/io/consul_watch.c \
	src/control/sync/io/consul_watch.h \
	src/control/sync/io/reconciler.c \
	src/control/sync/io/reconciler.h
if WITH_ETCD
libsync_io_a_SOURCES += \
	src/control/sync/io/imports.c \
	src/control/sync/io/imports.h \
	src/control/sync/io/module.c \
	src/control/sync/io/module.h
endif
