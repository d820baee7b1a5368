# The unit tests mirror src. By default a test is built from NAME.c and links only the pure libraries.
LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)

unit_tests =
# Programs that contrib/test leaves out without --all. Like etcd_tests, they need $(EXEEXT).
slow_tests =
include tests/unit/base/Makefile.inc
include tests/unit/dns/Makefile.inc
include tests/unit/model/spec/Makefile.inc
include tests/unit/model/registry/Makefile.inc
include tests/unit/model/access/Makefile.inc
include tests/unit/platform/config/Makefile.inc
include tests/unit/platform/sys/Makefile.inc
include tests/unit/platform/net/Makefile.inc
include tests/unit/platform/etcd/Makefile.inc
include tests/unit/control/store/Makefile.inc
include tests/unit/nameserver/querylog/Makefile.inc
include tests/unit/nameserver/answer/Makefile.inc
include tests/unit/nameserver/publish/Makefile.inc
include tests/unit/nameserver/hostnames/Makefile.inc
include tests/unit/nameserver/forward/Makefile.inc
include tests/unit/control/health/Makefile.inc
include tests/unit/control/core/Makefile.inc
include tests/unit/nameserver/workers/Makefile.inc
include tests/unit/control/notify/Makefile.inc
include tests/unit/control/alerts/Makefile.inc
include tests/unit/api/explain/Makefile.inc
include tests/unit/api/resp/Makefile.inc
include tests/unit/cluster/Makefile.inc
include tests/unit/control/servicefile/Makefile.inc
include tests/unit/agent/container/Makefile.inc
include tests/unit/control/sync/Makefile.inc
include tests/unit/api/http/Makefile.inc
include tests/unit/daemon/Makefile.inc
include tests/unit/client/Makefile.inc
include tests/unit/virtual/Makefile.inc
include tests/unit/cli/Makefile.inc
include tests/unit/agent/Makefile.inc

check_PROGRAMS += $(slow_tests) $(unit_tests)
TESTS += $(slow_tests) $(unit_tests)
