#include "control/health/io/result.h"

#include <errno.h>
#include <stdio.h>

#include "base/duration.h"
#include "platform/net/dial_error.h"

static struct probe_result failure(enum failure_kind kind, const char *summary)
{
    return (struct probe_result){.status = CHECK_CRITICAL, .kind = kind, .summary = summary};
}

struct probe_result result_passing(const char *summary)
{
    return (struct probe_result){.status = CHECK_PASSING, .summary = summary};
}

struct probe_result result_unknown(const char *summary)
{
    return (struct probe_result){.status = CHECK_NONE, .summary = summary};
}

struct probe_result result_error(const char *summary)
{
    return failure(FAILURE_ERROR, summary);
}

struct probe_result result_timeout(enum timeout_phase phase, const char *summary)
{
    struct probe_result result = failure(FAILURE_TIMEOUT, summary);
    result.timeout = phase;
    return result;
}

struct probe_result result_of_errno(int os_errno, const char *summary)
{
    if (dial_is_local_error(os_errno))
        return result_unknown(summary);
    switch (os_errno) {
    case ECONNREFUSED:
        return failure(FAILURE_REFUSED, summary);
    case ETIMEDOUT:
    case EHOSTUNREACH:
    case EHOSTDOWN:
    case ENETUNREACH:
    case ENETDOWN:
    case EINVAL: /* a blackhole route */
    case EACCES: /* a prohibit route */
    case EPERM:  /* a local firewall rule */
        return failure(FAILURE_TIMEOUT, summary);
    default:
        return result_error(summary);
    }
}

char *result_timeout_text(uint32_t timeout_ms, char out[RESULT_TIMEOUT_MAX])
{
    char duration[DURATION_TEXT_MAX];
    snprintf(out, RESULT_TIMEOUT_MAX, "timeout after %s", duration_format(timeout_ms, duration));
    return out;
}
