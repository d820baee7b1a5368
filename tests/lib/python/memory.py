"""Measures the memory use of a server, for tests that assert a limit.

    s = server(env=MEASURED)
    before = resident_kb(s.pid)
"""

import os

# AddressSanitizer's quarantine of freed memory (256 MB) and, in newer versions, its copies of stack frames (11 MB per
# thread) would distort the measurement.
MEASURED = {"ASAN_OPTIONS": ":".join(filter(None, [os.environ.get("ASAN_OPTIONS"), "quarantine_size_mb=1",
                                                   "detect_stack_use_after_return=0"]))}


def resident_kb(pid):
    with open(f"/proc/{pid}/status", encoding="ascii") as status:
        return int(next(line.split()[1] for line in status if line.startswith("VmRSS")))


def scaled_kb(pid, kb):
    """Scales the memory limit `kb` by the overhead of the sanitizer that the process uses, if any."""
    with open(f"/proc/{pid}/maps", encoding="utf-8") as maps:
        libraries = maps.read()
    return kb * (12 if "libtsan" in libraries else 2 if "libasan" in libraries else 1)
