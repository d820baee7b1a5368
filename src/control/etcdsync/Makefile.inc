noinst_LIBRARIES += libetcdsync.a
libetcdsync_a_SOURCES = \
	src/control/etcdsync/export.c \
	src/control/etcdsync/export.h \
	src/control/etcdsync/export_format.c \
	src/control/etcdsync/export_private.h \
	src/control/etcdsync/export_write.c \
	src/control/etcdsync/import.c \
	src/control/etcdsync/import.h \
	src/control/etcdsync/import_private.h \
	src/control/etcdsync/import_read.c \
	src/control/etcdsync/import_sync.c

noinst_LIBRARIES += libetcdsync_io.a
libetcdsync_io_a_SOURCES = \
	src/control/etcdsync/io/exports.c \
	src/control/etcdsync/io/exports.h \
	src/control/etcdsync/io/imports.c \
	src/control/etcdsync/io/imports.h \
	src/control/etcdsync/io/imports_cluster.c \
	src/control/etcdsync/io/imports_private.h \
	src/control/etcdsync/io/metrics.c \
	src/control/etcdsync/io/module.c \
	src/control/etcdsync/io/module.h
