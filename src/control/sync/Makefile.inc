noinst_LIBRARIES += libsync.a
libsync_a_SOURCES = \
	src/control/sync/export.c \
	src/control/sync/export.h \
	src/control/sync/export_format.c \
	src/control/sync/export_private.h \
	src/control/sync/export_write.c \
	src/control/sync/import.c \
	src/control/sync/import.h \
	src/control/sync/import_private.h \
	src/control/sync/import_read.c \
	src/control/sync/import_sync.c

noinst_LIBRARIES += libsync_io.a
libsync_io_a_SOURCES = \
	src/control/sync/io/exports.c \
	src/control/sync/io/exports.h \
	src/control/sync/io/imports.c \
	src/control/sync/io/imports.h \
	src/control/sync/io/imports_cluster.c \
	src/control/sync/io/imports_private.h \
	src/control/sync/io/metrics.c \
	src/control/sync/io/module.c \
	src/control/sync/io/module.h
