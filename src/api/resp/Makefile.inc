noinst_LIBRARIES += libresp.a
libresp_a_SOURCES = \
	src/api/resp/command.c \
	src/api/resp/command.h \
	src/api/resp/command_client.c \
	src/api/resp/command_events.c \
	src/api/resp/command_flush.c \
	src/api/resp/command_help.c \
	src/api/resp/command_hosts.c \
	src/api/resp/command_node.c \
	src/api/resp/command_notify.c \
	src/api/resp/command_private.h \
	src/api/resp/command_read.c \
	src/api/resp/command_reply.c \
	src/api/resp/command_remains.c \
	src/api/resp/command_shared.c \
	src/api/resp/command_steer.c \
	src/api/resp/command_token.c \
	src/api/resp/command_watch.c \
	src/api/resp/command_write.c \
	src/api/resp/listing.c \
	src/api/resp/listing.h \
	src/api/resp/peer.h \
	src/api/resp/peer_codec.c \
	src/api/resp/peer_codec.h \
	src/api/resp/reply_fifo.c \
	src/api/resp/reply_fifo.h \
	src/api/resp/resp.c \
	src/api/resp/resp.h \
	src/api/resp/resp_backend.c \
	src/api/resp/resp_backend.h \
	src/api/resp/resp_write.c \
	src/api/resp/resp_write.h \
	src/api/resp/version.h \
	src/api/resp/watch.c \
	src/api/resp/watch.h

noinst_LIBRARIES += libresp_io.a
libresp_io_a_SOURCES = \
	src/api/resp/io/metrics.c \
	src/api/resp/io/module.c \
	src/api/resp/io/module.h \
	src/api/resp/io/server.c \
	src/api/resp/io/server.h \
	src/api/resp/io/server_conn.c \
	src/api/resp/io/server_output.c \
	src/api/resp/io/server_private.h \
	src/api/resp/io/server_request.c \
	src/api/resp/io/server_tls.c
