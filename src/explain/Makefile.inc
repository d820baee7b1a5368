noinst_LIBRARIES += libexplain.a
libexplain_a_SOURCES = \
	src/explain/explain.c \
	src/explain/explain.h
