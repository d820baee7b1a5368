noinst_LIBRARIES += libstore.a
libstore_a_SOURCES = \
	src/control/store/memory.c \
	src/control/store/metrics.c \
	src/control/store/metrics.h \
	src/control/store/options.c \
	src/control/store/options.h

noinst_LIBRARIES += libstore_io.a
libstore_io_a_SOURCES = \
	src/control/store/io/sqlite.c \
	src/control/store/io/sqlite.h \
	src/control/store/io/sqlite_audit.c \
	src/control/store/io/sqlite_audit.h \
	src/control/store/io/sqlite_copy.c \
	src/control/store/io/sqlite_copy.h \
	src/control/store/io/sqlite_file.c \
	src/control/store/io/sqlite_file.h \
	src/control/store/io/sqlite_lock.c \
	src/control/store/io/sqlite_lock.h \
	src/control/store/io/sqlite_open.c \
	src/control/store/io/sqlite_open.h \
	src/control/store/io/sqlite_ops.c \
	src/control/store/io/sqlite_ops.h \
	src/control/store/io/sqlite_repair.c \
	src/control/store/io/sqlite_repair.h \
	src/control/store/io/sqlite_rows.c \
	src/control/store/io/sqlite_rows.h \
	src/control/store/io/sqlite_schema.c \
	src/control/store/io/sqlite_schema.h \
	src/control/store/io/sqlite_table.c \
	src/control/store/io/sqlite_table.h \
	src/control/store/io/sqlite_writer.c \
	src/control/store/io/sqlite_writer.h
