#include "control/health/io/result.h"

#include <errno.h>
#include <stdio.h>

#include "base/duration.h"
#include "platform/net/dial_error.h"

/* Default probes exceed `ufw limit`. The advice is part of the output, so that it reaches every node and every alert.
 * checks_reason has room for no more than this. */
#define REJECTED_SUMMARY "rejected by a firewall (ICMP); if it limits the rate, set interval=10s"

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
    case DIAL_REJECTED:
        return (struct probe_result){
            .status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .summary = REJECTED_SUMMARY, .is_rejected = true};
    case ETIMEDOUT:
    case EHOSTUNREACH:
    case EHOSTDOWN:
        return failure(FAILURE_TIMEOUT, summary);
    case ENETUNREACH:
    case ENETDOWN:
    case EINVAL: /* a blackhole route */
    case EACCES: /* a prohibit route */
    case EPERM:  /* a local firewall rule */
        return (struct probe_result){
            .status = CHECK_CRITICAL, .kind = FAILURE_TIMEOUT, .summary = summary, .is_unroutable = true};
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
