noinst_LIBRARIES += libstore.a
libstore_a_SOURCES = \
	src/store/memory.c \
	src/store/metrics.c \
	src/store/metrics.h \
	src/store/options.c \
	src/store/options.h

noinst_LIBRARIES += libstore_io.a
libstore_io_a_SOURCES = \
	src/store/io/backends.c \
	src/store/io/backends.h \
	src/store/io/sqlite.c \
	src/store/io/sqlite.h \
	src/store/io/sqlite_audit.c \
	src/store/io/sqlite_audit.h \
	src/store/io/sqlite_copy.c \
	src/store/io/sqlite_copy.h \
	src/store/io/sqlite_file.c \
	src/store/io/sqlite_file.h \
	src/store/io/sqlite_lock.c \
	src/store/io/sqlite_lock.h \
	src/store/io/sqlite_open.c \
	src/store/io/sqlite_open.h \
	src/store/io/sqlite_ops.c \
	src/store/io/sqlite_ops.h \
	src/store/io/sqlite_repair.c \
	src/store/io/sqlite_repair.h \
	src/store/io/sqlite_rows.c \
	src/store/io/sqlite_rows.h \
	src/store/io/sqlite_schema.c \
	src/store/io/sqlite_schema.h \
	src/store/io/sqlite_table.c \
	src/store/io/sqlite_table.h \
	src/store/io/sqlite_writer.c \
	src/store/io/sqlite_writer.h
