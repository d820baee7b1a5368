noinst_LIBRARIES += libclient.a
libclient_a_SOURCES = \
	src/client/client.c \
	src/client/client.h \
	src/client/own_address.c \
	src/client/own_address.h \
	src/client/reply.c \
	src/client/reply.h \
	src/client/server_info.c \
	src/client/server_info.h
