/* Formats and parses timestamps, and advances the clock that times leases. Dates are computed here because gmtime_r
 * reads the environment and the time zone file. */
#include "base/clock.h"

#include <stdbool.h>
#include <stdio.h>

#include "base/minmax.h"

#define DAY_S             86400
#define DAYS_IN_400_YEARS 146097 /* the period of the Gregorian calendar */

/* `month` counts from 0 for January. */
static unsigned days_in_month(unsigned year, unsigned month)
{
    static const uint8_t days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    bool is_leap = year % 4 == 0 && (year % 100 != 0 || year % 400 == 0);
    bool is_february = month == 1;
    if (is_february && is_leap)
        return 29;
    return days[month];
}

char *clock_format(uint64_t wall_us, enum clock_form form, char out[CLOCK_TEXT_MAX])
{
    static const char months[][4] = {"Jan", "Feb", "Mar", "Apr", "May", "Jun",
                                     "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"};
    /* 1970-01-01 was a Thursday. */
    static const char weekdays[][4] = {"Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"};

    unsigned days = (unsigned)(wall_us / 1000000 / DAY_S);
    unsigned s = (unsigned)(wall_us / 1000000 % DAY_S);
    unsigned year = 1970 + days / DAYS_IN_400_YEARS * 400;
    unsigned month = 0; /* January */
    unsigned day = days % DAYS_IN_400_YEARS + 1;
    while (day > days_in_month(year, month)) {
        day -= days_in_month(year, month);
        month = (month + 1) % 12;
        if (month == 0)
            year++;
    }

    char hms[sizeof("23:59:59")];
    snprintf(hms, sizeof(hms), "%02u:%02u:%02u", s / 3600 % 24, s / 60 % 60, s % 60);
    if (form == CLOCK_SHORT)
        snprintf(out, CLOCK_TEXT_MAX, "%.3s %02u %s", months[month], day, hms);
    else if (form == CLOCK_ISO)
        snprintf(out, CLOCK_TEXT_MAX, "%u-%02u-%02uT%sZ", year, month + 1, day, hms);
    else
        snprintf(out, CLOCK_TEXT_MAX, "%.3s, %02u %.3s %u %s +0000", weekdays[days % 7], day, months[month], year, hms);
    return out;
}

double clock_parse_iso(const char *text)
{
    int year, minute, zone_hours = 0, zone_minutes = 0;
    unsigned month, day, hour; /* A negative number becomes too large. */
    double seconds;
    char zone_sign;
    int n_fields = sscanf(text, "%4d-%2u-%2uT%2u:%2d:%lf%c%2d:%2d", &year, &month, &day, &hour, &minute, &seconds,
                          &zone_sign, &zone_hours, &zone_minutes);
    bool is_utc = n_fields == 7 && zone_sign == 'Z';
    bool has_offset = n_fields == 9;
    if (!is_utc && !has_offset)
        return 0;
    if (year < 1970 || month < 1 || month > 12 || hour > 23)
        return 0;
    if (day < 1 || day > days_in_month(year, month - 1))
        return 0;

    double days = day - 1;
    unsigned n_months = 12 * (year - 1970) + month - 1;
    for (unsigned i = 0; i < n_months; i++)
        days += days_in_month(1970 + i / 12, i % 12);
    double local_s = DAY_S * days + 3600 * hour + 60 * minute + seconds;
    int offset_s = 3600 * zone_hours + 60 * zone_minutes;
    return zone_sign == '-' ? local_s + offset_s : local_s - offset_s;
}

void lease_clock_init(struct lease_clock *c, uint64_t mono_ms)
{
    c->now_ms = mono_ms;
    c->mono_ms = mono_ms;
}

uint64_t lease_clock_advance(struct lease_clock *c, uint64_t mono_ms)
{
    if (mono_ms <= c->mono_ms)
        return c->now_ms;
    uint64_t elapsed = mono_ms - c->mono_ms;
    c->mono_ms = mono_ms;
    c->now_ms += MIN(elapsed, LEASE_CLOCK_STEP_MS);
    return c->now_ms;
}
