#include "config.h" /* _GNU_SOURCE */

#include "cli/import/memory.h"

#include <inttypes.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/sysinfo.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/minmax.h"
#include "base/text/number.h"

struct memory_use { /* in bytes, as each kind of limit counts them */
    uint64_t mapped, resident, data;
};

/* Returns zeros without /proc. */
static struct memory_use memory_use_now(void)
{
    char text[128];
    uint64_t mapped = 0, resident = 0, data = 0, page = (uint64_t)sysconf(_SC_PAGESIZE);
    (void)file_read_line("/proc/self/statm", text, sizeof(text));
    (void)sscanf(text, "%" SCNu64 " %" SCNu64 " %*s %*s %*s %" SCNu64, &mapped, &resident, &data);
    return (struct memory_use){mapped * page, resident * page, data * page};
}

/* Returns the lowest number in `file` of this process's cgroup and its ancestors, or UINT64_MAX. `mark` precedes the
 * cgroup's path in /proc/self/cgroup. */
static uint64_t cgroup_limit(const char *mark, const char *mount, const char *file)
{
    char groups[PATH_MAX], path[2 * PATH_MAX], text[32];
    uint64_t lowest = UINT64_MAX;
    (void)file_read_start("/proc/self/cgroup", 0, groups, sizeof(groups));
    char *group = strstr(groups, mark);
    if (group == NULL)
        return lowest;
    group += strlen(mark);
    for (char *end = strchrnul(group, '\n'); end != NULL; end = strrchr(group, '/')) {
        *end = '\0';
        snprintf(path, sizeof(path), "%s%s/%s", mount, group, file);
        (void)file_read_line(path, text, sizeof(text));
        uint64_t bytes = number_at_start(text); /* 0 for "max" */
        if (bytes > 0)
            lowest = MIN(lowest, bytes);
    }
    return lowest;
}

static uint64_t left_of(uint64_t limit, uint64_t used)
{
    return limit - MIN(limit, used);
}

static uint64_t resource_limit(int resource)
{
    struct rlimit r;
    bool is_limited = getrlimit(resource, &r) == 0 && r.rlim_cur != RLIM_INFINITY;
    return is_limited ? r.rlim_cur : UINT64_MAX;
}

static uint64_t resident_limit(void)
{
    struct sysinfo host;
    if (sysinfo(&host) != 0)
        return UINT64_MAX;

    uint64_t v2 = cgroup_limit("0::", "/sys/fs/cgroup", "memory.max");
    uint64_t v1 = cgroup_limit(":memory:", "/sys/fs/cgroup/memory", "memory.limit_in_bytes");
    uint64_t ram = MIN((uint64_t)host.totalram * host.mem_unit, MIN(v1, v2));
    return ram + (uint64_t)host.totalswap * host.mem_unit;
}

uint64_t memory_free_bytes(void)
{
    const struct memory_use use = memory_use_now();
    uint64_t mapped = left_of(resource_limit(RLIMIT_AS), use.mapped);
    uint64_t data = left_of(resource_limit(RLIMIT_DATA), use.data);
    uint64_t resident = left_of(resident_limit(), use.resident);
    return MIN(resident, MIN(mapped, data));
}
