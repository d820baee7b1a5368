# The unit tests mirror src. By default a test is built from NAME.c and links only the pure libraries.
LDADD = $(PURE_LIBS) $(CMOCKA_LIBS)

unit_tests =
include tests/unit/base/Makefile.inc
include tests/unit/dns/Makefile.inc
include tests/unit/spec/Makefile.inc
include tests/unit/registry/Makefile.inc
include tests/unit/access/Makefile.inc
include tests/unit/config/Makefile.inc
include tests/unit/sys/Makefile.inc
include tests/unit/net/Makefile.inc
include tests/unit/etcd/Makefile.inc
include tests/unit/store/Makefile.inc
include tests/unit/querylog/Makefile.inc
include tests/unit/answer/Makefile.inc
include tests/unit/publish/Makefile.inc
include tests/unit/resolver/Makefile.inc
include tests/unit/forward/Makefile.inc
include tests/unit/health/Makefile.inc
include tests/unit/core/Makefile.inc
include tests/unit/nameserver/Makefile.inc
include tests/unit/notify/Makefile.inc
include tests/unit/protocol/Makefile.inc
include tests/unit/cluster/Makefile.inc
include tests/unit/servicefile/Makefile.inc
include tests/unit/agent/container/Makefile.inc
include tests/unit/etcdsync/Makefile.inc
include tests/unit/http/Makefile.inc
include tests/unit/daemon/Makefile.inc
include tests/unit/cli/Makefile.inc
include tests/unit/agent/Makefile.inc

check_PROGRAMS += $(unit_tests)
TESTS += $(unit_tests)
