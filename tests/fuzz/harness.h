/* Entry point of a fuzz harness, which processes one input. It must not crash on any input, and may check invariants
 * with must(). The input ends at the end of its allocation, so that a sanitizer detects any overread.
 *
 * With --enable-fuzzing, libFuzzer calls it. Otherwise replay.c calls it for each corpus file during `make check`. */
#ifndef TESTS_FUZZ_HARNESS_H
#define TESTS_FUZZ_HARNESS_H

#include <stddef.h>
#include <stdint.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#endif
