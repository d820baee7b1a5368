noinst_LIBRARIES += libagent.a
libagent_a_SOURCES = \
	src/agent/inventory.c \
	src/agent/inventory.h \
	src/agent/local.c \
	src/agent/local.h \
	src/agent/manifest.c \
	src/agent/manifest.h \
	src/agent/resolver_files.h \
	src/agent/source.h

noinst_LIBRARIES += libagent_io.a
libagent_io_a_SOURCES = \
	src/agent/io/checker.c \
	src/agent/io/checker.h \
	src/agent/io/directory.c \
	src/agent/io/directory.h \
	src/agent/io/dual_prober.c \
	src/agent/io/dual_prober.h \
	src/agent/io/facts.c \
	src/agent/io/facts.h \
	src/agent/io/identity.c \
	src/agent/io/identity.h \
	src/agent/io/leases.c \
	src/agent/io/leases.h \
	src/agent/io/options.c \
	src/agent/io/options.h \
	src/agent/io/preview.c \
	src/agent/io/preview.h \
	src/agent/io/refresher.c \
	src/agent/io/refresher.h \
	src/agent/io/resolver_check.c \
	src/agent/io/resolver_check.h \
	src/agent/io/uplink.c \
	src/agent/io/uplink.h

bin_PROGRAMS += rollcall-agent
rollcall_agent_SOURCES = src/agent/io/agent.c
rollcall_agent_LDADD = libcontainer_io.a libcontainer.a \
	libagent_io.a libagent.a libservicefile_watch.a libhealth_io.a libhealth_proto.a libhealth.a \
	libnet.a libsys.a $(CLIENT_LIBS) libservicefile.a libaccess.a libregistry.a libspec.a libdns.a \
	libbase_io.a libbase.a $(LDNS_LIBS) $(JANSSON_LIBS) \
	$(CURL_LIBS) $(NGHTTP2_LIBS) $(PROTOBUF_C_LIBS) $(CARES_LIBS) $(EV_LIBS)
