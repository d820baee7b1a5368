noinst_LIBRARIES += librender.a
librender_a_SOURCES = \
	src/render/alerts.c \
	src/render/change.c \
	src/render/change_cursor.c \
	src/render/change_cursor.h \
	src/render/event_cursor.c \
	src/render/event_cursor.h \
	src/render/instance.c \
	src/render/node.c \
	src/render/render.h \
	src/render/service.c
