/* Fuzzes the life of accepted data; see journey/journey.h. */
#include "tests/fuzz/harness.h"

#include <unistd.h>

#include "base/must.h"
#include "tests/fuzz/journey/journey.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    char directory[PATH_MAX];
    journey_make_directory(directory);
    journey_run(data, size, directory);
    must(rmdir(directory) == 0);
    return 0;
}
