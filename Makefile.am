ACLOCAL_AMFLAGS = -I m4

ARFLAGS = cr
AM_CPPFLAGS = -iquote $(top_srcdir)/src -DROLLCALL_CONFIG='"$(sysconfdir)/rollcall/rollcalld.conf"' \
	-DROLLCALL_CONFIG_DIR='"$(sysconfdir)/rollcall"'
AM_CFLAGS = -std=gnu11 $(RC_WARN) $(RC_HARDEN_CFLAGS) $(RC_SANITIZE) -fno-strict-aliasing -pthread \
	$(LDNS_CFLAGS) $(INIH_CFLAGS) $(CURL_CFLAGS) $(JANSSON_CFLAGS) \
	$(SQLITE_CFLAGS) $(NGHTTP2_CFLAGS) $(OPENSSL_CFLAGS) $(PROTOBUF_C_CFLAGS) $(CARES_CFLAGS) $(MICROHTTPD_CFLAGS) $(GNUTLS_CFLAGS) \
	$(SECCOMP_CFLAGS) $(MNL_CFLAGS) $(FSTRM_CFLAGS)
AM_LDFLAGS = $(RC_HARDEN_LDFLAGS) $(RC_SANITIZE) -pthread

bin_PROGRAMS =
sbin_PROGRAMS =
noinst_LIBRARIES =
check_LIBRARIES =
check_PROGRAMS =
check_DATA =
noinst_PROGRAMS =
EXTRA_PROGRAMS =
dist_man_MANS =
dist_check_SCRIPTS =
TESTS =
EXTRA_DIST = LICENSE README.md zones/service.local.zone
CLEANFILES =
BUILT_SOURCES =
fill_paths = sed -e 's|@bindir[@]|$(bindir)|g' -e 's|@sbindir[@]|$(sbindir)|g' -e 's|@sysconfdir[@]|$(sysconfdir)|g' \
	-e 's|@pkglibexecdir[@]|$(pkglibexecdir)|g'

# One directory per feature; tests/tree/layers enforces their dependency order. The client needs only the first eleven.
include src/base/Makefile.inc
include src/dns/Makefile.inc
include src/model/spec/Makefile.inc
include src/model/registry/Makefile.inc
include src/model/access/Makefile.inc
include src/platform/config/Makefile.inc
include src/platform/net/Makefile.inc
include src/control/servicefile/Makefile.inc
include src/client/Makefile.inc
include src/virtual/Makefile.inc
include src/cli/Makefile.inc
include src/setup/Makefile.inc
if WITH_AGENT
include src/platform/sys/Makefile.inc
include src/control/health/Makefile.inc
include src/agent/Makefile.inc
include src/agent/container/Makefile.inc
endif
if WITH_SERVER
include src/platform/etcd/Makefile.inc
include src/control/store/Makefile.inc
include src/nameserver/querylog/Makefile.inc
include src/nameserver/answer/Makefile.inc
include src/nameserver/publish/Makefile.inc
include src/nameserver/hostnames/Makefile.inc
include src/nameserver/forward/Makefile.inc
include src/control/core/Makefile.inc
include src/nameserver/workers/Makefile.inc
include src/control/alerts/Makefile.inc
include src/control/notify/Makefile.inc
include src/control/sync/Makefile.inc
include src/api/explain/Makefile.inc
include src/api/render/Makefile.inc
include src/api/resp/Makefile.inc
include src/api/http/Makefile.inc
include src/daemon/Makefile.inc
include src/relay/Makefile.inc
endif
if WITH_ETCD
include src/cluster/Makefile.inc
endif

# Link order: a library precedes the libraries that it uses.
if WITH_ETCD
etcd_libs = libcluster.a
etcd_io_libs = libcluster_io.a libetcd_io.a libetcd_proto.a
endif
if WITH_DNSTAP
dnstap_libs = libdnstap_proto.a
endif
if WITH_HTTP
http_io_libs = libhttp_io.a
endif
PURE_LIBS = libhttp.a libsync.a $(etcd_libs) libservicefile.a libresp.a libexplain.a librender.a libnotify.a libalerts.a libcore.a \
	libhealth.a libforward.a libhostnames.a libpublish.a libanswer.a libquerylog.a libstore.a libetcd.a libconfig.a libaccess.a \
	libregistry.a libspec.a libdns.a libbase.a $(LDNS_LIBS) $(INIH_LIBS) $(JANSSON_LIBS) $(OPENSSL_LIBS)
IO_LIBS = $(http_io_libs) libsync_io.a $(etcd_io_libs) libservicefile_io.a libservicefile_watch.a libport_check.a \
	libresp_io.a libnotify_io.a libworkers.a libcore_io.a libhealth_io.a libhealth_proto.a libforward_io.a libhostnames_io.a libpublish_io.a \
	libquerylog_io.a $(dnstap_libs) libstore_io.a \
	libnet.a libnet_tls.a libsys.a libconfig_io.a libdns_io.a libbase_io.a $(PURE_LIBS) $(CURL_LIBS) $(CARES_LIBS) \
	$(SQLITE_LIBS) $(NGHTTP2_LIBS) $(OPENSSL_LIBS) $(PROTOBUF_C_LIBS) $(MICROHTTPD_LIBS) $(GNUTLS_LIBS) $(EV_LIBS) \
	$(SECCOMP_LIBS) $(MNL_LIBS) $(FSTRM_LIBS)

include tests/lib/Makefile.inc
if TESTS_ON
include tests/system/Makefile.inc
include tests/unit/Makefile.inc
include tests/sim/Makefile.inc
include tests/model/Makefile.inc
include tests/conformance/Makefile.inc
include tests/fuzz/Makefile.inc
endif
include tests/soak/Makefile.inc
include tests/bench/Makefile.inc
include tests/Makefile.inc
include man/Makefile.inc
include contrib/Makefile.inc
