noinst_LIBRARIES += libquerylog.a
libquerylog_a_SOURCES = \
	src/nameserver/querylog/querylog.c \
	src/nameserver/querylog/querylog.h \
	src/nameserver/querylog/ranking.c \
	src/nameserver/querylog/ranking.h \
	src/nameserver/querylog/ring.c \
	src/nameserver/querylog/ring.h

noinst_LIBRARIES += libquerylog_io.a
libquerylog_io_a_SOURCES = \
	src/nameserver/querylog/io/dnstap.h \
	src/nameserver/querylog/io/module.c \
	src/nameserver/querylog/io/module.h
if WITH_DNSTAP
libquerylog_io_a_SOURCES += src/nameserver/querylog/io/dnstap.c
endif
