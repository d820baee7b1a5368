noinst_LIBRARIES += libexplain.a
libexplain_a_SOURCES = \
	src/api/explain/explain.c \
	src/api/explain/explain.h
