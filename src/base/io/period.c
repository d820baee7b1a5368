#include "config.h" /* _GNU_SOURCE */

#include "base/io/period.h"

#include <stdbool.h>
#include <string.h>
#include <time.h>

#include "base/array.h"
#include "base/clock.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/number.h"

#define US_PER_S            1000000
#define SECONDS_DIGITS      10 /* of Unix time, from 2001 to 2286 */
#define MICROSECONDS_DIGITS 16

static struct tm start_of_today(uint64_t now_us)
{
    time_t seconds = (time_t)(now_us / US_PER_S);
    struct tm local = {.tm_year = 0};
    (void)localtime_r(&seconds, &local);
    return (struct tm){.tm_year = local.tm_year, .tm_mon = local.tm_mon, .tm_mday = local.tm_mday};
}

/* Returns the time `n_days` calendar days after a local time, or 1 if that is before 1970. */
static uint64_t from_local(struct tm local, int n_days)
{
    local.tm_mday += n_days;
    local.tm_isdst = -1;
    time_t seconds = mktime(&local);
    return seconds > 0 ? (uint64_t)seconds * US_PER_S : 1;
}

/* Replaces the fields of `local` that `text` has, if all of it matches one of the formats. */
static bool match(const char *text, const char *const *formats, size_t n_formats, struct tm *local)
{
    for (size_t i = 0; i < n_formats; i++) {
        struct tm parsed = *local;
        const char *end = strptime(text, formats[i], &parsed);
        if (end != NULL && *end == '\0') {
            *local = parsed;
            return true;
        }
    }
    return false;
}

static const char *const clock_formats[] = {"%R", "%T"};

/* Parses "yesterday" or "today", with an optional time of day. */
static bool parse_named_day(const char *text, uint64_t now_us, uint64_t *us)
{
    const char *after_yesterday = ascii_after_prefix(text, "yesterday");
    const char *rest = after_yesterday != NULL ? after_yesterday : ascii_after_prefix(text, "today");
    struct tm local = start_of_today(now_us);
    if (rest == NULL || (*rest != '\0' && !match(rest, clock_formats, ARRAY_LEN(clock_formats), &local)))
        return false;
    *us = from_local(local, after_yesterday != NULL ? -1 : 0);
    return true;
}

static bool parse_date(const char *text, uint64_t now_us, uint64_t *us)
{
    static const char *const formats[] = {"%Y-%m-%d", "%Y-%m-%d %R", "%Y-%m-%d %T", "%Y-%m-%dT%R", "%Y-%m-%dT%T"};
    struct tm local = start_of_today(now_us);
    if (!match(text, formats, ARRAY_LEN(formats), &local))
        return false;
    *us = from_local(local, 0);

    struct tm normalized = local; /* February 30 becomes a day in March. */
    (void)timegm(&normalized);
    return normalized.tm_mon == local.tm_mon && local.tm_year >= 70;
}

static bool parse_time_of_day(const char *text, uint64_t now_us, uint64_t start_us, uint64_t *us)
{
    struct tm local = start_of_today(now_us);
    if (!match(text, clock_formats, ARRAY_LEN(clock_formats), &local))
        return false;
    int n_days = from_local(local, 0) > now_us ? -1 : 0;
    if (from_local(local, n_days) < start_us)
        n_days++;
    *us = from_local(local, n_days);
    return true;
}

static bool parse_unix_time(const char *text, uint64_t *us)
{
    size_t n_digits = strlen(text);
    *us = number_at_start(text) * (n_digits == SECONDS_DIGITS ? US_PER_S : 1);
    return n_digits == SECONDS_DIGITS || n_digits == MICROSECONDS_DIGITS;
}

static bool parse_time(const char *text, uint64_t now_us, uint64_t start_us, uint64_t *us)
{
    if (number_is_digits(text)) /* A duration needs its unit, because 1800 may be meant as a time of day. */
        return parse_unix_time(text, us);

    uint64_t age_ms = 0;
    if (strcmp(text, "now") == 0 || duration_parse(text, &age_ms) == 0) {
        *us = MAX(now_us - MIN(age_ms, now_us / 1000) * 1000, 1);
        return true;
    }
    if (parse_named_day(text, now_us, us) || parse_date(text, now_us, us) ||
        parse_time_of_day(text, now_us, start_us, us))
        return true;

    *us = (uint64_t)(clock_parse_iso(text) * US_PER_S);
    return *us != 0;
}

int period_parse(const char *since, const char *until, uint64_t now_us, struct period *out, struct err *e)
{
    *out = PERIOD_ALWAYS;
    if (since != NULL && !parse_time(since, now_us, 0, &out->since_us))
        return err_set(e, ERR_BADARG, "invalid start \"%.40s\": expected " PERIOD_FORMS, since);
    if (until != NULL && !parse_time(until, now_us, out->since_us, &out->until_us))
        return err_set(e, ERR_BADARG, "invalid end \"%.40s\": expected " PERIOD_FORMS, until);
    if (out->until_us < out->since_us)
        return err_set(e, ERR_BADARG, "the period ends at \"%.40s\", before it starts at \"%.40s\"", until, since);
    return 0;
}
