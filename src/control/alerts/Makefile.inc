noinst_LIBRARIES += libalerts.a
libalerts_a_SOURCES = \
	src/control/alerts/alert_event.c \
	src/control/alerts/alert_event.h \
	src/control/alerts/alert_json.c \
	src/control/alerts/alert_json.h \
	src/control/alerts/alert_line.c \
	src/control/alerts/alert_line.h \
	src/control/alerts/alerts.c \
	src/control/alerts/alerts.h \
	src/control/alerts/allowance.c \
	src/control/alerts/allowance.h \
	src/control/alerts/certificates.c \
	src/control/alerts/certificates.h \
	src/control/alerts/history.c \
	src/control/alerts/history.h \
	src/control/alerts/host_alert.c \
	src/control/alerts/host_reports.c \
	src/control/alerts/host_reports.h \
	src/control/alerts/judge.c \
	src/control/alerts/notice.c \
	src/control/alerts/notice.h \
	src/control/alerts/onset.c \
	src/control/alerts/onset.h \
	src/control/alerts/phrases.c \
	src/control/alerts/phrases.h \
	src/control/alerts/present.c \
	src/control/alerts/recent_events.c \
	src/control/alerts/recent_events.h \
	src/control/alerts/rules.h \
	src/control/alerts/state_times.c \
	src/control/alerts/state_times.h \
	src/control/alerts/thinning.c \
	src/control/alerts/timeline.c \
	src/control/alerts/tracker.h
