noinst_LIBRARIES += libaccess.a
libaccess_a_SOURCES = src/model/access/access.h src/model/access/tokens.c src/model/access/usage.c \
	src/model/access/usage.h
