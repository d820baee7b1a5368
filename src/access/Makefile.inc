noinst_LIBRARIES += libaccess.a
libaccess_a_SOURCES = src/access/access.h src/access/tokens.c
