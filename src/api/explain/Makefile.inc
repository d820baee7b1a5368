noinst_LIBRARIES += libexplain.a
libexplain_a_SOURCES = \
	src/api/explain/departure.c \
	src/api/explain/departure.h \
	src/api/explain/explain.c \
	src/api/explain/explain.h \
	src/api/explain/forecast.c \
	src/api/explain/forecast.h \
	src/api/explain/names.c \
	src/api/explain/names.h \
	src/api/explain/steering.c \
	src/api/explain/steering.h \
	src/api/explain/traffic.c \
	src/api/explain/traffic.h
