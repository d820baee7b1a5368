noinst_LIBRARIES += libquerylog.a
libquerylog_a_SOURCES = \
	src/querylog/querylog.c \
	src/querylog/querylog.h \
	src/querylog/ranking.c \
	src/querylog/ranking.h \
	src/querylog/ring.c \
	src/querylog/ring.h

noinst_LIBRARIES += libquerylog_io.a
libquerylog_io_a_SOURCES = \
	src/querylog/io/dnstap.h \
	src/querylog/io/module.c \
	src/querylog/io/module.h \
	src/querylog/io/peer.c \
	src/querylog/io/peer.h
if WITH_DNSTAP
libquerylog_io_a_SOURCES += src/querylog/io/dnstap.c
endif
