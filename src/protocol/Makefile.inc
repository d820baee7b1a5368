noinst_LIBRARIES += libprotocol.a
libprotocol_a_SOURCES = \
	src/protocol/command.c \
	src/protocol/command.h \
	src/protocol/command_client.c \
	src/protocol/command_events.c \
	src/protocol/command_flush.c \
	src/protocol/command_help.c \
	src/protocol/command_node.c \
	src/protocol/command_notify.c \
	src/protocol/command_private.h \
	src/protocol/command_read.c \
	src/protocol/command_reply.c \
	src/protocol/command_shared.c \
	src/protocol/command_token.c \
	src/protocol/command_watch.c \
	src/protocol/command_write.c \
	src/protocol/listing.c \
	src/protocol/listing.h \
	src/protocol/peer.h \
	src/protocol/peer_codec.c \
	src/protocol/peer_codec.h \
	src/protocol/reply_fifo.c \
	src/protocol/reply_fifo.h \
	src/protocol/resp.c \
	src/protocol/resp.h \
	src/protocol/resp_backend.c \
	src/protocol/resp_backend.h \
	src/protocol/resp_write.c \
	src/protocol/resp_write.h \
	src/protocol/version.h \
	src/protocol/watch.c \
	src/protocol/watch.h

noinst_LIBRARIES += libprotocol_io.a
libprotocol_io_a_SOURCES = \
	src/protocol/io/metrics.c \
	src/protocol/io/module.c \
	src/protocol/io/module.h \
	src/protocol/io/server.c \
	src/protocol/io/server.h \
	src/protocol/io/server_conn.c \
	src/protocol/io/server_output.c \
	src/protocol/io/server_private.h \
	src/protocol/io/server_request.c \
	src/protocol/io/server_tls.c
