noinst_LIBRARIES += libetcdsync.a
libetcdsync_a_SOURCES = \
	src/etcdsync/export.c \
	src/etcdsync/export.h \
	src/etcdsync/export_format.c \
	src/etcdsync/export_private.h \
	src/etcdsync/export_write.c \
	src/etcdsync/import.c \
	src/etcdsync/import.h \
	src/etcdsync/import_private.h \
	src/etcdsync/import_read.c \
	src/etcdsync/import_sync.c

noinst_LIBRARIES += libetcdsync_io.a
libetcdsync_io_a_SOURCES = \
	src/etcdsync/io/exports.c \
	src/etcdsync/io/exports.h \
	src/etcdsync/io/imports.c \
	src/etcdsync/io/imports.h \
	src/etcdsync/io/imports_cluster.c \
	src/etcdsync/io/imports_private.h \
	src/etcdsync/io/metrics.c \
	src/etcdsync/io/module.c \
	src/etcdsync/io/module.h
