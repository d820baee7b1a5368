# Benchmarks of queries, renewals and health checks, compared with other servers. Each target updates its sections of
# bench.md in the build directory. See tests/bench/run --help for options.
bench_tools = tests/bench/beside_etcd tests/bench/echo tests/bench/generator tests/bench/http_load tests/bench/load \
	tests/bench/iterations.so tests/bench/sqlite_rate tests/bench/target tests/bench/usage
if FULL_BUILD
check_PROGRAMS += $(bench_tools)
endif
tests_bench_beside_etcd_SOURCES = tests/bench/beside_etcd.c tests/bench/latency.h
tests_bench_beside_etcd_LDADD = $(IO_LIBS)
tests_bench_echo_SOURCES = tests/bench/echo.c
tests_bench_echo_LDADD = $(EV_LIBS)
tests_bench_generator_SOURCES = tests/bench/generator.c tests/bench/queries.c tests/bench/queries.h tests/bench/latency.h \
	tests/bench/stream.c tests/bench/stream.h tests/bench/upstream.c tests/bench/upstream.h
tests_bench_generator_LDADD =
tests_bench_http_load_SOURCES = tests/bench/http_load.c
tests_bench_http_load_LDADD =
tests_bench_load_SOURCES = tests/bench/load.c
tests_bench_load_LDADD =
tests_bench_sqlite_rate_SOURCES = tests/bench/sqlite_rate.c
tests_bench_sqlite_rate_LDADD = $(SQLITE_LIBS)
tests_bench_target_SOURCES = tests/bench/target.c
tests_bench_target_LDADD =
EXTRA_PROGRAMS += tests/bench/hotbench tests/bench/registry
tests_bench_hotbench_SOURCES = tests/bench/hotbench.c $(dns_fixture)
tests_bench_hotbench_LDADD = $(PURE_LIBS)
tests_bench_registry_SOURCES = tests/bench/registry.c
tests_bench_registry_LDADD = $(PURE_LIBS)
CLEANFILES += tests/bench/hotbench tests/bench/registry
dist_check_SCRIPTS += tests/bench/smoke
if FULL_BUILD
bench_tests = tests/bench/smoke
TESTS += $(bench_tests)
endif
EXTRA_DIST += \
	tests/bench/failover/Requester.java \
	tests/bench/failover/requester.js \
	tests/bench/instructions \
	tests/bench/instructions.budget \
	tests/bench/run

bench_run = $(srcdir)/tests/bench/run --build $(abs_builddir) --results $(abs_builddir)/bench.md
CLEANFILES += bench.md chart.svg failover.svg

.PHONY: bench bench-checks bench-scale bench-store bench-cluster bench-registry
bench: rollcalld rollcall $(bench_tools)
	$(bench_run) paths answers forward renewals

bench-checks: rollcalld $(bench_tools)
	$(bench_run) checks silence

bench-scale: rollcalld $(bench_tools)
	$(bench_run) scale

bench-store: rollcalld $(bench_tools)
	$(bench_run) store

bench-cluster: rollcalld $(bench_tools)
	$(bench_run) cluster nodes exchange

# Compares this tree with an earlier release, which is built in BASELINE with the same CFLAGS unless it is already there.
BASELINE = $(abs_builddir)/baseline
BASELINE_RELEASE = $$($(srcdir)/tests/lib/old_release --version)
.PHONY: bench-release
bench-release: rollcalld $(bench_tools)
	$(srcdir)/tests/lib/old_release "$(BASELINE)" "$(CFLAGS)"
	$(bench_run) --baseline "$(BASELINE)/$(BASELINE_RELEASE)" paths release

.PHONY: bench-migration
bench-migration: rollcalld
	$(srcdir)/tests/lib/peers "$(PEERS)" consul
	ROLLCALL_TEST_PEERS="$(PEERS)" $(bench_run) migration

.PHONY: bench-agent
bench-agent: rollcalld rollcall rollcall-agent
	$(with_engines) $(bench_run) agent heartbeats

# Requires root. The PID namespace ends all programs of the benchmark if it is killed.
.PHONY: bench-failover
bench-failover: rollcalld rollcall rollcall-agent
	$(srcdir)/tests/lib/peers "$(PEERS)" consul
	ROLLCALL_TEST_PEERS="$(PEERS)" unshare --pid --mount-proc --fork --kill-child -- $(bench_run) failover virtual

# Requires root, and fails if a case misses its limit. EVERYDAY_FLAGS takes options of tests/bench/run.
.PHONY: bench-everyday
bench-everyday: rollcalld rollcall rollcall-agent
	$(srcdir)/tests/lib/peers "$(PEERS)" consul
	ROLLCALL_TEST_PEERS="$(PEERS)" unshare --pid --mount-proc --fork --kill-child -- $(bench_run) everyday $(EVERYDAY_FLAGS)

if FULL_BUILD
check_PROGRAMS += tests/bench/crowd tests/bench/own_host.so
endif
tests_bench_crowd_SOURCES = tests/bench/fleet/crowd.c
tests_bench_crowd_LDADD = $(rollcall_agent_LDADD)
tests_bench_own_host_so_SOURCES = tests/bench/fleet/own_host.c
tests_bench_own_host_so_CFLAGS = -std=gnu11 $(RC_WARN) -fPIC
tests_bench_own_host_so_LDFLAGS = -shared
tests_bench_own_host_so_LDADD =

# Requires root, and fails if a goal is not met. FLEET_FLAGS takes options of tests/bench/run.
.PHONY: bench-fleet
bench-fleet: rollcalld rollcall-agent rollcall-cluster tests/bench/crowd tests/bench/own_host.so tests/bench/target
	unshare --pid --mount-proc --fork --kill-child -- $(bench_run) fleet $(FLEET_FLAGS)

.PHONY: bench-paths
bench-paths: rollcalld $(bench_tools)
	$(bench_run) paths

tests_bench_usage_SOURCES = tests/bench/usage.c
tests_bench_usage_LDADD =
tests_bench_iterations_so_SOURCES = tests/bench/iterations.c
tests_bench_iterations_so_CFLAGS = -std=gnu11 $(RC_WARN) -fPIC
tests_bench_iterations_so_LDFLAGS = -shared
tests_bench_iterations_so_LDADD =

# Requires root. The report is long, so it has a file of its own. OPERATIONS_FLAGS takes options of tests/bench/run,
# such as "--operation 'client: drain' --size 10000 --layout large --baseline ../old".
CLEANFILES += operations.md
.PHONY: bench-operations
bench-operations: rollcalld rollcall tests/bench/iterations.so tests/bench/usage
	$(srcdir)/tests/lib/peers "$(PEERS)" consul
	ROLLCALL_TEST_PEERS="$(PEERS)" $(bench_run) operations --results operations.md $(OPERATIONS_FLAGS)

bench-registry: tests/bench/registry
	tests/bench/registry

.PHONY: check-instructions
check-instructions: tests/bench/hotbench
	$(srcdir)/tests/bench/instructions $(abs_builddir)
