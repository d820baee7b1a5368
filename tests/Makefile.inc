# Checks that apply to the whole source tree.
lint_tests = tests/tree/analyse_can_fail tests/tree/lint_can_fail
tree_tests = \
	tests/tree/documents \
	tests/tree/generated_man \
	tests/tree/headers \
	tests/tree/layers \
	tests/tree/layers_can_fail \
	tests/tree/registry_order \
	$(lint_tests)
dist_check_SCRIPTS += $(tree_tests) tests/variants/hardening tests/variants/reduced_build
TESTS += tests/variants/hardening
if FULL_BUILD
TESTS += $(tree_tests)
else
TESTS += tests/variants/reduced_build
endif

# Each test runs in an environment of its own.
EXTRA_DIST += tests/runner/count_packets tests/runner/isolate
LOG_COMPILER = $(srcdir)/tests/runner/isolate

# Automake and cmocka accept skipped tests.
check-local: check-TESTS
	@if [ -n "$$ROLLCALL_TESTS_REQUIRED" ] && grep -E '^(\[  SKIPPED \] |SKIP .*: 77\)$$)' $(TEST_LOGS) /dev/null; then \
		echo "a skipped test is a failure, because ROLLCALL_TESTS_REQUIRED is set" >&2; exit 1; \
	fi

# Style is not part of `make check`, because the findings depend on the versions of the tools. contrib/test checks it.
EXTRA_DIST += .clang-format .flake8 .shellcheckrc tests/tree/guides tests/tree/lint tests/tree/promises
EXTRA_DIST += .clang-tidy tests/tree/analyse tests/tree/checks.sh tests/tree/eslint.config.cjs tests/tree/exempt
.PHONY: analyse format lint
format:
	$(srcdir)/tests/tree/lint --format
lint: analyse
	$(srcdir)/tests/tree/lint
analyse: $(BUILT_SOURCES) config.h
	$(srcdir)/tests/tree/analyse $(DEFS) $(DEFAULT_INCLUDES) $(AM_CPPFLAGS) $(CPPFLAGS) $(AM_CFLAGS)

# Python modules and the files of the system tests are distributed by pattern, so a new one cannot be left out.
# Naming their directories in EXTRA_DIST would also distribute logs and objects.
.PHONY: dist-tests
dist-hook: dist-tests
dist-tests:
if !FULL_BUILD
	@echo "make dist needs a build without --without-etcd, --without-http and --disable-server" >&2; exit 1
endif
	(cd $(srcdir) && find tests -name __pycache__ -prune -o -type f ! -name '.*' ! -name '*~' \
		\( -name '*.py' -o -path 'tests/lib/python/*' -o -path 'tests/system/*/*' \) -print) | while read -r file; do \
		$(MKDIR_P) "$(distdir)/$${file%/*}" && cp -fp "$(srcdir)/$$file" "$(distdir)/$$file" || exit 1; \
	done

# Tests against programs from conda-forge, which are installed in PEERS unless they are already there.
PEERS = $(abs_builddir)/peers
EXTRA_DIST += tests/lib/peers tests/system/interop
.PHONY: check-interop
check-interop: all
	$(srcdir)/tests/system/interop "$(PEERS)"

# Tests that mix this tree with the previous release, which is built in OLD_RELEASE unless it is there.
OLD_RELEASE = $(abs_builddir)/old-release
EXTRA_DIST += tests/lib/old_release
.PHONY: check-compatibility
check-compatibility: all
	$(srcdir)/tests/lib/old_release "$(OLD_RELEASE)"
	ROLLCALL_TEST_OLD_RELEASE="$(OLD_RELEASE)" $(srcdir)/tests/system/run $(srcdir)/tests/system/compatibility

# What CI omits of `make check` to save time, and more fault schedules.
.PHONY: check-costly
check-costly: all $(check_DATA)
	$(srcdir)/tests/lib/old_release "$(OLD_RELEASE)"
	ROLLCALL_TEST_OLD_RELEASE="$(OLD_RELEASE)" $(srcdir)/tests/system/run -m costly
	ROLLCALL_SCHEDULES=12 $(srcdir)/tests/system/run $(srcdir)/tests/system/cluster/test_cluster_faults.py -k fault_schedule
	$(MAKE) $(AM_MAKEFLAGS) check TESTS="$(bench_tests)"

# Tests with Docker and Podman, which are unpacked in ENGINES unless they are already there.
ENGINES = $(abs_builddir)/engines
EXTRA_DIST += tests/lib/engines
with_engines = $(srcdir)/tests/lib/engines "$(ENGINES)"
.PHONY: check-engines check-agent
check-engines: rollcalld rollcall
	$(with_engines) $(srcdir)/tests/system/run -m engines $(srcdir)/tests/system/cli/test_engines.py

# Debian 12 has Compose 1. With micromamba, the tests also run the current Compose.
check-agent: rollcalld rollcall rollcall-agent
	! command -v micromamba >/dev/null || $(srcdir)/tests/lib/peers "$(PEERS)" docker-compose
	ROLLCALL_TEST_PEERS="$(PEERS)" $(with_engines) $(srcdir)/tests/system/run -m engines -rP --show-capture=stdout \
		$(srcdir)/tests/system/agent/engines

# The warnings of clang, without a second build.
.PHONY: check-clang
check-clang: $(BUILT_SOURCES) config.h
	find $(srcdir)/src $(srcdir)/contrib -name '*.c' -print0 | xargs -0 -n 50 clang -fsyntax-only -Werror \
		$(DEFS) $(DEFAULT_INCLUDES) $(AM_CPPFLAGS) $(CPPFLAGS) $(AM_CFLAGS)

# Compile checks against other C libraries. The old glibc is installed in SYSROOT unless it is already there.
SYSROOT = $(abs_builddir)/sysroot
EXTRA_DIST += tests/variants/libc
.PHONY: check-musl check-old-glibc
check-musl: $(BUILT_SOURCES) config.h
	$(srcdir)/tests/variants/libc musl
check-old-glibc: $(BUILT_SOURCES) config.h
	$(srcdir)/tests/variants/libc glibc "$(SYSROOT)"

# Runs `make check` in an instrumented copy of the sources, and prints the report even if a test fails.
# gcc's wrapper for execve would save the counters as a script's user, and its errors would become the script's output.
EXTRA_DIST += tests/runner/coverage
.PHONY: coverage
coverage: distdir
	rm -rf build-coverage && mv $(distdir) build-coverage
	cd build-coverage && ./configure -q CC=gcc CFLAGS='-O0 --coverage -fprofile-update=atomic -fno-builtin-execve'
	GCOV_ERROR_FILE=/dev/null $(MAKE) -C build-coverage check tree_tests= model_tests=; \
	status=$$?; $(srcdir)/tests/runner/coverage build-coverage && exit $$status

# Lists the mutations that no test notices. MUTATE holds the arguments; try MUTATE=--help.
EXTRA_DIST += tests/mutation/mutate
.PHONY: mutate
mutate:
	$(srcdir)/tests/mutation/mutate $(MUTATE)

# Builds and runs one test: a program, a script, or a directory, file or FILE::NAME of the system tests.
.PHONY: check-one
check-one:
	@test='$(TEST:.c=)'; export srcdir='$(srcdir)'; \
	case $$test in \
	tests/system/*) $(MAKE) $(AM_MAKEFLAGS) all $(check_DATA) && "$$srcdir/tests/system/run" "$$srcdir/$$test" ;; \
	tests/*/test_* | tests/fuzz/fuzz_*) $(MAKE) $(AM_MAKEFLAGS) "$$test" && $(LOG_COMPILER) "$$test" ;; \
	tests/*) $(MAKE) $(AM_MAKEFLAGS) all $(bench_tools) && $(LOG_COMPILER) "$$srcdir/$$test" ;; \
	*) echo "usage: make check-one TEST=tests/unit/dns/test_name" >&2; exit 2 ;; \
	esac

# Runs every test that a release needs, or only STEPS. Run it again to resume.
EXTRA_DIST += tests/runner/release
.PHONY: check-release
check-release:
	$(srcdir)/tests/runner/release build-release $(STEPS)

# Builds what `make check` runs, without running it.
.PHONY: check-programs
check-programs: all
	$(MAKE) $(AM_MAKEFLAGS) $(check_PROGRAMS) $(check_DATA)

# Random schedules of faults on virtual time, judged by what the names contain. tests/sim/names_known.c covers these seeds.
NAMES_SEEDS = 1 1000
.PHONY: check-names
check-names: tests/sim/test_names_random$(EXEEXT)
	tests/sim/test_names_random $(NAMES_SEEDS)

# Twin hosts with and without the local resolver, under faults of their name servers. One seed prints every lookup.
.PHONY: check-twins
check-twins: rollcalld
	ROLLCALL_TESTS_REQUIRED=1 $(srcdir)/tests/system/run -s -m soak $(srcdir)/tests/system/nameserver/forward/test_twins.py

# Hostile names through stores, reloads, exports and backups. CI runs these seeds.
JOURNEY_SEEDS = 1 400
.PHONY: check-journeys
check-journeys: tests/fuzz/journey/test_journey$(EXEEXT)
	tests/fuzz/journey/test_journey $(JOURNEY_SEEDS)
