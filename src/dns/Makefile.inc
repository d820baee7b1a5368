noinst_LIBRARIES += libdns.a
libdns_a_SOURCES = \
	src/dns/cookie.c \
	src/dns/cookie.h \
	src/dns/header.h \
	src/dns/host_lookup.c \
	src/dns/host_lookup.h \
	src/dns/message.c \
	src/dns/message.h \
	src/dns/name.c \
	src/dns/name.h \
	src/dns/proto.h \
	src/dns/query.c \
	src/dns/query.h \
	src/dns/records.c \
	src/dns/records.h \
	src/dns/resolv_conf.c \
	src/dns/resolv_conf.h \
	src/dns/reverse.c \
	src/dns/reverse.h \
	src/dns/search_suffix.c \
	src/dns/search_suffix.h \
	src/dns/srv_weights.h \
	src/dns/test_spelling.c \
	src/dns/test_spelling.h \
	src/dns/upstream.c \
	src/dns/upstream.h \
	src/dns/wire.h \
	src/dns/zone.c \
	src/dns/zone.h \
	src/dns/zone_rdata.c \
	src/dns/zone_rdata.h \
	src/dns/zone_record.h \
	src/dns/zone_set.c \
	src/dns/zone_text.c \
	src/dns/zone_text.h \
	src/dns/zone_type.c \
	src/dns/zone_type.h

noinst_LIBRARIES += libdns_io.a
libdns_io_a_SOURCES = \
	src/dns/io/zone_file.c \
	src/dns/io/zone_file.h
