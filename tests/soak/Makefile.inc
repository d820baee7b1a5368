# tests/soak: the long versions of the tests of the store and of the cluster. `make soak SOAK="--only kills --kills 100"`; tests/soak/run --help
EXTRA_DIST += \
	tests/soak/RESULTS.md \
	tests/soak/run

.PHONY: soak
soak: rollcalld rollcall tests/lib/fakes/libfault_disk.so
	$(srcdir)/tests/soak/run --build $(abs_builddir) --results $(srcdir)/tests/soak/RESULTS.md $(SOAK)

# A disk that fails when a test says so, preloaded into a server. No sanitizer in it: it comes before theirs.
# The prefix "lib" prevents Python from importing it in place of fault_disk.py in an in-tree build.
EXTRA_DIST += tests/lib/fakes/fault_disk.c
if FULL_BUILD
check_DATA += tests/lib/fakes/libfault_disk.so
endif
CLEANFILES += tests/lib/fakes/libfault_disk.so
tests/lib/fakes/libfault_disk.so: tests/lib/fakes/fault_disk.c
	$(AM_V_CCLD)$(MKDIR_P) $(@D) && \
	$(CC) -I. -std=gnu11 $(RC_WARN) -O1 -fPIC -shared -pthread -o $@ $(srcdir)/tests/lib/fakes/fault_disk.c
