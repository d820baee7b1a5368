noinst_LIBRARIES += libanswer.a
libanswer_a_SOURCES = \
	src/answer/answer.c \
	src/answer/answer.h \
	src/answer/chaos.c \
	src/answer/db/addr_index.c \
	src/answer/db/addr_index.h \
	src/answer/db/build_queue.c \
	src/answer/db/build_queue.h \
	src/answer/db/db.c \
	src/answer/db/db.h \
	src/answer/db/failover.h \
	src/answer/db/id_filter.c \
	src/answer/db/id_filter.h \
	src/answer/db/regions.c \
	src/answer/db/regions.h \
	src/answer/db/snapshot.c \
	src/answer/db/snapshot.h \
	src/answer/db/spillover.c \
	src/answer/db/spillover.h \
	src/answer/db/table.c \
	src/answer/db/table.h \
	src/answer/db/template.c \
	src/answer/db/template.h \
	src/answer/db/template_source.c \
	src/answer/db/wrr.c \
	src/answer/db/wrr.h \
	src/answer/failover.c \
	src/answer/metrics.c \
	src/answer/node.c \
	src/answer/response.h \
	src/answer/response_regions.c \
	src/answer/response_regions.h \
	src/answer/response_set.c \
	src/answer/rrl.c \
	src/answer/rrl.h
