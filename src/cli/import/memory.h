/* Finds out how much more memory the process may take, so that it can refuse an endless input that would end it. */
#ifndef CLI_IMPORT_MEMORY_H
#define CLI_IMPORT_MEMORY_H

#include <stdint.h>

/* Returns the least that RLIMIT_AS, RLIMIT_DATA, a cgroup or the machine leaves. The last two include the machine's
 * swap space. */
uint64_t memory_free_bytes(void);

#endif
