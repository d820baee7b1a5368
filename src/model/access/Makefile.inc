noinst_LIBRARIES += libaccess.a
libaccess_a_SOURCES = src/model/access/access.h src/model/access/parse.c src/model/access/private.h \
	src/model/access/tokens.c src/model/access/usage.c src/model/access/usage.h
