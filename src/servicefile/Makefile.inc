noinst_LIBRARIES += libservicefile.a
libservicefile_a_SOURCES = \
	src/servicefile/backup.c \
	src/servicefile/backup.h \
	src/servicefile/definition.c \
	src/servicefile/definition.h \
	src/servicefile/definition_check.c \
	src/servicefile/field.c \
	src/servicefile/field.h \
	src/servicefile/file.c \
	src/servicefile/file.h \
	src/servicefile/json_pos.c \
	src/servicefile/json_pos.h \
	src/servicefile/merge.c \
	src/servicefile/merge.h \
	src/servicefile/reconcile.c \
	src/servicefile/reconcile.h

if WITH_AGENT
noinst_LIBRARIES += libservicefile_watch.a
libservicefile_watch_a_SOURCES = src/servicefile/io/watch.c src/servicefile/io/watch.h
endif

if WITH_SERVER
noinst_LIBRARIES += libservicefile_io.a
libservicefile_io_a_SOURCES = \
	src/servicefile/io/metrics.c \
	src/servicefile/io/module.c \
	src/servicefile/io/module.h
endif
