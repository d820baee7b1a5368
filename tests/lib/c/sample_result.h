/* Probe results for tests and their scripts, which name a failure by its usual summary. */
#ifndef TESTS_LIB_C_SAMPLE_RESULT_H
#define TESTS_LIB_C_SAMPLE_RESULT_H

#include <string.h>

#include "model/registry/check.h"

/* Returns the result that the prober gives with this summary, which may be NULL. Any other failure is FAILURE_ERROR. */
static inline struct probe_result sample_result(enum check_status status, const char *summary)
{
    static const struct probe_result failures[] = {
        {CHECK_CRITICAL, FAILURE_REFUSED, TIMEOUT_NONE, .summary = "connection refused"},
        {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_NONE, .summary = "timeout"},
        {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_CONNECT, .summary = "timeout while connecting"},
        {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_RESPONSE, .summary = "timeout after 2s"},
    };
    struct probe_result result = {.status = status, .summary = summary != NULL ? summary : ""};
    if (status != CHECK_CRITICAL)
        return result;
    for (size_t i = 0; i < sizeof(failures) / sizeof(failures[0]); i++)
        if (strcmp(failures[i].summary, result.summary) == 0)
            return failures[i];
    result.kind = FAILURE_ERROR;
    return result;
}

#endif
