/* Counts how often each address of a service comes first in lookups, so that `rollcall doctor` can check the load
 * balancing. Other clients advance the server's rotation too, so the doctor must treat its lookups as a random
 * sample. */
#include "cli/doctor/shares.h"

#include <stdio.h>
#include <string.h>

#include "base/minmax.h"

#define TEXT_ROWS_MAX 20
/* The limit of the chi-squared statistic. Sampling error contributes about 1 per row. */
#define CHI_SQUARED_BASE    20.0
#define CHI_SQUARED_PER_ROW 1.5

void shares_add(struct shares *s, enum shares_column column, const char *address, unsigned count)
{
    size_t i = 0;
    while (i < s->n && strcmp(s->rows[i].address, address) != 0)
        i++;
    if (i == SHARES_MAX)
        return;
    if (i == s->n)
        snprintf(s->rows[s->n++].address, sizeof(s->rows[0].address), "%s", address);
    s->rows[i].counts[column] += count;
    s->totals[column] += count;
}

void shares_clear(struct shares *s, enum shares_column column)
{
    for (size_t i = 0; i < s->n; i++)
        s->rows[i].counts[column] = 0;
    s->totals[column] = 0;
}

/* Returns the row's share of the column's total, from 0 to 1. It is 0 if the column is empty. */
static double fraction(const struct shares *s, size_t row, enum shares_column column)
{
    if (s->totals[column] == 0)
        return 0;
    return (double)s->rows[row].counts[column] / (double)s->totals[column];
}

/* A two-sample chi-squared test, with both columns scaled to the size of the smaller sample. The configured weights are
 * exact, so their total does not count as a size. */
bool shares_differ(const struct shares *s, enum shares_column sample, enum shares_column reference)
{
    if (s->totals[reference] == 0)
        return false;
    uint64_t size = s->totals[sample];
    if (reference != SHARES_CONFIGURED)
        size = MIN(size, s->totals[reference]);
    double chi_squared = 0;
    double limit = CHI_SQUARED_BASE;
    for (size_t i = 0; i < s->n; i++) {
        double a = (double)size * fraction(s, i, sample);
        double b = (double)size * fraction(s, i, reference);
        if (a + b > 0) {
            chi_squared += (a - b) * (a - b) / (a + b);
            limit += CHI_SQUARED_PER_ROW;
        }
    }
    return chi_squared > limit;
}

void shares_write_text(const struct shares *s, int indent, struct buf *out)
{
    buf_printf(out, "%*s CONFIGURED  OBSERVED  ADDRESS\n", indent, "");
    for (size_t i = 0; i < s->n && i < TEXT_ROWS_MAX; i++)
        buf_printf(out, "%*s %9.1f%% %8.1f%%  %s\n", indent, "", 100 * fraction(s, i, SHARES_CONFIGURED),
                   100 * fraction(s, i, SHARES_LOOKUPS), s->rows[i].address);
    if (s->n > TEXT_ROWS_MAX)
        buf_printf(out, "%*s --json lists all %zu addresses.\n", indent, "", s->n);
}

static void write_percent(struct json *j, const char *key, double share)
{
    char text[16];
    json_raw(j, key, text, (size_t)snprintf(text, sizeof(text), "%.2f", 100 * share));
}

void shares_write_json(const struct shares *s, struct json *j)
{
    json_open(j, "shares", '[');
    for (size_t i = 0; i < s->n; i++) {
        json_open(j, NULL, '{');
        json_text(j, "address", s->rows[i].address);
        write_percent(j, "configured", fraction(s, i, SHARES_CONFIGURED));
        write_percent(j, "observed", fraction(s, i, SHARES_LOOKUPS));
        json_close(j, '}');
    }
    json_close(j, ']');
}
