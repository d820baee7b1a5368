noinst_LIBRARIES += libdaemon.a
libdaemon_a_SOURCES = \
	src/daemon/apply.c \
	src/daemon/args.c \
	src/daemon/args.h \
	src/daemon/confine.c \
	src/daemon/crashes.c \
	src/daemon/crashes.h \
	src/daemon/file_alert.c \
	src/daemon/file_alert.h \
	src/daemon/inputs.c \
	src/daemon/inputs.h \
	src/daemon/limits.c \
	src/daemon/listen_watch.c \
	src/daemon/listen_watch.h \
	src/daemon/loader.c \
	src/daemon/loader.h \
	src/daemon/metrics.c \
	src/daemon/modules.c \
	src/daemon/modules.h \
	src/daemon/ns_address.c \
	src/daemon/ns_address.h \
	src/daemon/reload.c \
	src/daemon/schema.c \
	src/daemon/schema.h \
	src/daemon/server.c \
	src/daemon/server.h \
	src/daemon/shared.c \
	src/daemon/shared.h \
	src/daemon/shared_copy.c \
	src/daemon/shared_history.c \
	src/daemon/storage.c \
	src/daemon/tokens.c \
	src/daemon/upgrade/handover.c \
	src/daemon/upgrade/handover.h \
	src/daemon/upgrade/hosts.c \
	src/daemon/upgrade/leases.c \
	src/daemon/upgrade/new_process.c \
	src/daemon/upgrade/new_process.h \
	src/daemon/upgrade/old_process.c \
	src/daemon/upgrade/old_process.h \
	src/daemon/wiring.c

sbin_PROGRAMS += rollcalld
rollcalld_SOURCES = src/daemon/main.c
rollcalld_LDADD = libdaemon.a $(IO_LIBS)

if FULL_BUILD
# `make documents` regenerates the generated parts of the man pages in the source tree.
check_PROGRAMS += src/daemon/docgen
src_daemon_docgen_SOURCES = src/daemon/docgen.c
src_daemon_docgen_LDADD = $(rollcalld_LDADD)

documents: src/daemon/docgen$(EXEEXT)
	src/daemon/docgen$(EXEEXT) $(srcdir)/man/rollcalld.conf.5 >man.tmp && mv man.tmp $(srcdir)/man/rollcalld.conf.5
	src/daemon/docgen$(EXEEXT) $(srcdir)/man/rollcall-http.7 >man.tmp && mv man.tmp $(srcdir)/man/rollcall-http.7
endif
