noinst_LIBRARIES += libsys.a
libsys_a_SOURCES = \
	src/sys/daemonize.c \
	src/sys/daemonize.h \
	src/sys/exec.c \
	src/sys/exec.h \
	src/sys/exec_child.c \
	src/sys/exec_child.h \
	src/sys/exec_env.c \
	src/sys/exec_env.h \
	src/sys/exec_table.c \
	src/sys/exec_table.h \
	src/sys/loop.c \
	src/sys/loop.h \
	src/sys/mkdir.c \
	src/sys/mkdir.h \
	src/sys/module.h \
	src/sys/privileges.c \
	src/sys/privileges.h \
	src/sys/random.c \
	src/sys/random.h \
	src/sys/sandbox.c \
	src/sys/sandbox.h \
	src/sys/sd_notify.c \
	src/sys/sd_notify.h \
	src/sys/secret.c \
	src/sys/secret.h \
	src/sys/slices.c \
	src/sys/slices.h \
	src/sys/thread.h
