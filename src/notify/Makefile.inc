noinst_LIBRARIES += libnotify.a
libnotify_a_SOURCES = \
	src/notify/alert_event.c \
	src/notify/alert_event.h \
	src/notify/alert_json.c \
	src/notify/alert_json.h \
	src/notify/alert_line.c \
	src/notify/alert_line.h \
	src/notify/alerts.c \
	src/notify/alerts.h \
	src/notify/announcement.c \
	src/notify/announcement.h \
	src/notify/certificates.c \
	src/notify/certificates.h \
	src/notify/compose.c \
	src/notify/formats.c \
	src/notify/history.c \
	src/notify/history.h \
	src/notify/message.c \
	src/notify/message.h \
	src/notify/metrics.c \
	src/notify/notify.c \
	src/notify/notify.h \
	src/notify/options.c \
	src/notify/options.h \
	src/notify/private.h \
	src/notify/senders.c \
	src/notify/senders.h \
	src/notify/silence.c \
	src/notify/state.c \
	src/notify/text.c \
	src/notify/text.h

noinst_LIBRARIES += libnotify_io.a
libnotify_io_a_SOURCES = \
	src/notify/io/module.c \
	src/notify/io/module.h \
	src/notify/io/notifier.c \
	src/notify/io/notifier.h \
	src/notify/io/notifiers.c \
	src/notify/io/notifiers.h \
	src/notify/io/private.h \
	src/notify/io/smtp.c \
	src/notify/io/transcript.c \
	src/notify/io/transfer.c \
	src/notify/io/transfer.h
