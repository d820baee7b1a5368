noinst_LIBRARIES += librender.a
librender_a_SOURCES = \
	src/api/render/alerts.c \
	src/api/render/callers.c \
	src/api/render/change.c \
	src/api/render/change_cursor.c \
	src/api/render/change_cursor.h \
	src/api/render/event_cursor.c \
	src/api/render/event_cursor.h \
	src/api/render/host.c \
	src/api/render/host_keys.c \
	src/api/render/host_keys.h \
	src/api/render/instance.c \
	src/api/render/node.c \
	src/api/render/override.c \
	src/api/render/render.h \
	src/api/render/service.c
