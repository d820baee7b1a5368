# Long-running store and cluster tests. Example: `make soak SOAK="--only kills --kills 100"`. See tests/soak/run --help
# for options. Without SOAK, the system tests that are marked `soak` run first; `make soak-system` runs only those.
EXTRA_DIST += \
	tests/soak/RESULTS.md \
	tests/soak/run

.PHONY: soak soak-system
soak-system: rollcalld rollcall $(check_DATA)
	$(srcdir)/tests/system/run -m soak
soak: rollcalld rollcall tests/lib/fakes/libfault_disk.so
	test -n "$(SOAK)" || $(MAKE) $(AM_MAKEFLAGS) soak-system
	$(srcdir)/tests/soak/run --build $(abs_builddir) --results $(srcdir)/tests/soak/RESULTS.md $(SOAK)

# LD_PRELOAD library that injects disk faults. It is built without sanitizers because it loads before their runtime.
# The prefix "lib" prevents Python from importing it in place of fault_disk.py in an in-tree build.
EXTRA_DIST += tests/lib/fakes/fault_disk.c
if FULL_BUILD
check_DATA += tests/lib/fakes/libfault_disk.so
endif
CLEANFILES += tests/lib/fakes/libfault_disk.so
tests/lib/fakes/libfault_disk.so: tests/lib/fakes/fault_disk.c
	$(AM_V_CCLD)$(MKDIR_P) $(@D) && \
	$(CC) -I. -std=gnu11 $(RC_WARN) -O1 -fPIC -shared -pthread -o $@ $(srcdir)/tests/lib/fakes/fault_disk.c
