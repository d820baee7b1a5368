# Long-running store and cluster tests. Example: `make soak SOAK="--only kills --kills 100"`. See tests/soak/run --help
# for options. Without SOAK, the system tests that are marked `soak` run first; `make soak-system` runs only those.
EXTRA_DIST += \
	tests/soak/drill \
	tests/soak/run

CLEANFILES += soak.md
.PHONY: soak soak-system
soak-system: rollcalld rollcall $(check_DATA)
	$(srcdir)/tests/lib/old_release "$(OLD_RELEASE)"
	ROLLCALL_TEST_OLD_RELEASE="$(OLD_RELEASE)" $(srcdir)/tests/system/run -m soak
soak: rollcalld rollcall tests/lib/fakes/libfault_disk.so
	test -n "$(SOAK)" || $(MAKE) $(AM_MAKEFLAGS) soak-system
	$(srcdir)/tests/soak/run --build $(abs_builddir) --results $(abs_builddir)/soak.md $(SOAK)

# The recommended layout under ordinary life and faults, judged from the application's side. Example:
# `make drill DRILL_SCHEDULES=1 DRILL_STEPS="deploy block_all_hosts" DRILL_BUILD=old-release/VERSION`.
DRILL_SCHEDULES = 30
DRILL_SEED = 1
DRILL_AT_ONCE = 5
DRILL_BUILD = $(abs_builddir)
.PHONY: drill
drill: rollcalld rollcall rollcall-agent rollcall-resolver
	$(srcdir)/tests/soak/drill --programs "$(DRILL_BUILD)" --schedules $(DRILL_SCHEDULES) --seed $(DRILL_SEED) \
		--at-once $(DRILL_AT_ONCE) $(DRILL_STEPS)

# The same judges during upgrades. The last steps show that the upgraded site survives faults.
.PHONY: drill-upgrade
drill-upgrade: rollcalld rollcall rollcall-agent rollcall-resolver
	$(srcdir)/tests/lib/old_release "$(OLD_RELEASE)"
	for step in upgrade_standalone upgrade_cluster; do \
		ROLLCALL_TEST_OLD_RELEASE="$(OLD_RELEASE)" $(srcdir)/tests/soak/drill --schedules $(DRILL_AT_ONCE) \
			--seed $(DRILL_SEED) --at-once $(DRILL_AT_ONCE) $$step block_one_host reboot || exit; \
	done

clean-local: clean-drill
.PHONY: clean-drill
clean-drill:
	rm -rf drill-logs

# LD_PRELOAD library that injects disk faults. It is built without sanitizers because it loads before their runtime.
# The prefix "lib" prevents Python from importing it in place of fault_disk.py in an in-tree build.
EXTRA_DIST += tests/lib/fakes/fault_disk.c tests/lib/fakes/skewed_clock.c
if FULL_BUILD
check_DATA += tests/lib/fakes/libfault_disk.so
endif
CLEANFILES += tests/lib/fakes/libfault_disk.so
tests/lib/fakes/libfault_disk.so: tests/lib/fakes/fault_disk.c
	$(AM_V_CCLD)$(MKDIR_P) $(@D) && \
	$(CC) -I. -std=gnu11 $(RC_WARN) -O1 -fPIC -shared -pthread -o $@ $(srcdir)/tests/lib/fakes/fault_disk.c
