noinst_LIBRARIES += libsys.a
libsys_a_SOURCES = \
	src/platform/sys/daemonize.c \
	src/platform/sys/daemonize.h \
	src/platform/sys/exec.c \
	src/platform/sys/exec.h \
	src/platform/sys/exec_child.c \
	src/platform/sys/exec_child.h \
	src/platform/sys/exec_env.c \
	src/platform/sys/exec_env.h \
	src/platform/sys/exec_table.c \
	src/platform/sys/exec_table.h \
	src/platform/sys/loop.c \
	src/platform/sys/loop.h \
	src/platform/sys/mkdir.c \
	src/platform/sys/mkdir.h \
	src/platform/sys/module.h \
	src/platform/sys/privileges.c \
	src/platform/sys/privileges.h \
	src/platform/sys/random.c \
	src/platform/sys/random.h \
	src/platform/sys/sandbox.c \
	src/platform/sys/sandbox.h \
	src/platform/sys/sd_notify.c \
	src/platform/sys/sd_notify.h \
	src/platform/sys/secret.c \
	src/platform/sys/secret.h \
	src/platform/sys/slices.c \
	src/platform/sys/slices.h \
	src/platform/sys/thread.h
