noinst_LIBRARIES += libnotify.a
libnotify_a_SOURCES = \
	src/control/notify/announcement.c \
	src/control/notify/announcement.h \
	src/control/notify/compose.c \
	src/control/notify/deferred.c \
	src/control/notify/dismissal.c \
	src/control/notify/formats.c \
	src/control/notify/message.c \
	src/control/notify/message.h \
	src/control/notify/metrics.c \
	src/control/notify/notify.c \
	src/control/notify/notify.h \
	src/control/notify/options.c \
	src/control/notify/options.h \
	src/control/notify/private.h \
	src/control/notify/senders.c \
	src/control/notify/senders.h \
	src/control/notify/shortening.c \
	src/control/notify/silence.c \
	src/control/notify/state.c \
	src/control/notify/text.c \
	src/control/notify/text.h

noinst_LIBRARIES += libnotify_io.a
libnotify_io_a_SOURCES = \
	src/control/notify/io/alerting.h \
	src/control/notify/io/module.c \
	src/control/notify/io/module.h \
	src/control/notify/io/notifier.c \
	src/control/notify/io/notifier.h \
	src/control/notify/io/notifiers.c \
	src/control/notify/io/notifiers.h \
	src/control/notify/io/private.h \
	src/control/notify/io/robots.c \
	src/control/notify/io/robots.h \
	src/control/notify/io/role.c \
	src/control/notify/io/saved_state.c \
	src/control/notify/io/self_checks.c \
	src/control/notify/io/smtp.c \
	src/control/notify/io/transcript.c \
	src/control/notify/io/transfer.c \
	src/control/notify/io/transfer.h
