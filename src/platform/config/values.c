/* Parses the configuration options that have scalar values: counts, durations, sizes, booleans, keywords and strings.
 *
 * Each type parses a string into its field and checks the option's bounds. Every error message describes a valid
 * value. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/duration.h"
#include "base/size.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "model/spec/spec.h"
#include "platform/config/option.h"

/* ── formatting of bounds ── */

/* Formats a size with the largest suffix (k, m or g) that divides it exactly. Returns `out`. */
static const char *size_text(uint64_t bytes, char out[32])
{
    if (bytes >= GIB && bytes % GIB == 0)
        snprintf(out, 32, "%llug", (unsigned long long)(bytes / GIB));
    else if (bytes >= MIB && bytes % MIB == 0)
        snprintf(out, 32, "%llum", (unsigned long long)(bytes / MIB));
    else if (bytes >= KIB && bytes % KIB == 0)
        snprintf(out, 32, "%lluk", (unsigned long long)(bytes / KIB));
    else
        snprintf(out, 32, "%llu", (unsigned long long)bytes);
    return out;
}

static void words_text(const char *const *words, char *out, size_t cap)
{
    size_t len = 0;
    out[0] = '\0';
    for (size_t i = 0; words[i] != NULL && len < cap; i++)
        len += (size_t)snprintf(out + len, cap - len, "%s%s", i == 0 ? "" : "|", words[i]);
}

char *option_bounds(const struct option *row, char out[OPTION_BOUNDS_MAX])
{
    char low[32], high[32];
    if (row->type == &option_duration || row->type == &option_seconds)
        snprintf(out, OPTION_BOUNDS_MAX, "%s to %s", duration_format(row->min, low), duration_format(row->max, high));
    else if (row->type == &option_size)
        snprintf(out, OPTION_BOUNDS_MAX, "%s to %s", size_text(row->min, low), size_text(row->max, high));
    else if (row->type == &option_count || row->type == &option_count16)
        snprintf(out, OPTION_BOUNDS_MAX, "%llu to %llu", (unsigned long long)row->min, (unsigned long long)row->max);
    else if (row->type == &option_yesno)
        snprintf(out, OPTION_BOUNDS_MAX, "yes|no");
    else if (row->words != NULL)
        words_text(row->words, out, OPTION_BOUNDS_MAX);
    else
        out[0] = '\0';
    return out;
}

/* Returns ERR_BADARG with a message that gives the expected kind of value, `what`, and the option's range. */
static int out_of_bounds(const struct option *row, const char *value, const char *what, struct err *e)
{
    char bounds[OPTION_BOUNDS_MAX];
    return err_set(e, ERR_BADARG, "invalid value \"%.40s\": expected %s from %s", value, what,
                   option_bounds(row, bounds));
}

/* ── numbers ── */

static bool is_in_bounds(const struct option *row, uint64_t n)
{
    return n >= row->min && n <= row->max;
}

static int count_parse(const struct option *row, const char *value, uint64_t *out, struct err *e)
{
    if (!number_parse(value, row->min, row->max, out))
        return out_of_bounds(row, value, "a whole number", e);
    return 0;
}

static int count_set(const struct option *row, const char *value, void *base, struct err *e)
{
    uint64_t n;
    int rc = count_parse(row, value, &n, e);
    if (rc == 0)
        *(uint32_t *)option_field(row, base) = (uint32_t)n;
    return rc;
}

static int count16_set(const struct option *row, const char *value, void *base, struct err *e)
{
    uint64_t n;
    int rc = count_parse(row, value, &n, e);
    if (rc == 0)
        *(uint16_t *)option_field(row, base) = (uint16_t)n;
    return rc;
}

static int duration_set(const struct option *row, const char *value, void *base, struct err *e)
{
    uint64_t ms;
    int rc = duration_parse(value, &ms);
    if (rc != 0 || !is_in_bounds(row, ms))
        return out_of_bounds(row, value, "a duration (500ms, 30s, 5m, 1h; a bare number is seconds)", e);
    *(uint32_t *)option_field(row, base) = (uint32_t)ms;
    return 0;
}

/* Parses a duration that must be a whole number of seconds, such as a DNS TTL. */
static int seconds_set(const struct option *row, const char *value, void *base, struct err *e)
{
    uint64_t ms;
    int rc = duration_parse(value, &ms);
    if (rc != 0 || ms % 1000 != 0 || !is_in_bounds(row, ms))
        return out_of_bounds(row, value, "whole seconds (30s, 5m, 1h; a bare number is seconds)", e);
    *(uint32_t *)option_field(row, base) = (uint32_t)(ms / 1000);
    return 0;
}

/* Parses a number of bytes with an optional k, m or g suffix. Returns ERR_BADARG if it is invalid or outside the
 * option's range. */
static int size_set(const struct option *row, const char *value, void *base, struct err *e)
{
    uint64_t n;
    int rc = size_parse(value, &n);
    if (rc != 0 || !is_in_bounds(row, n))
        return out_of_bounds(row, value, "a number of bytes (4096, 64k, 8m, 2g)", e);
    *(uint64_t *)option_field(row, base) = n;
    return 0;
}

/* ── choices ── */

int option_word_index(const struct option *row, const char *value, unsigned *out, struct err *e)
{
    for (unsigned i = 0; row->words[i] != NULL; i++) {
        if (strcasecmp(row->words[i], value) == 0) {
            *out = i;
            return 0;
        }
    }
    char bounds[OPTION_BOUNDS_MAX];
    return err_set(e, ERR_BADARG, "invalid value \"%.40s\": expected one of %s", value, option_bounds(row, bounds));
}

static int yesno_set(const struct option *row, const char *value, void *base, struct err *e)
{
    static const char *const yes[] = {"yes", "true", "on", "1", NULL};
    static const char *const no[] = {"no", "false", "off", "0", NULL};
    for (size_t i = 0; yes[i] != NULL; i++) {
        bool is_yes = strcasecmp(value, yes[i]) == 0;
        if (is_yes || strcasecmp(value, no[i]) == 0) {
            *(bool *)option_field(row, base) = is_yes;
            return 0;
        }
    }
    return err_set(e, ERR_BADARG, "invalid value \"%.40s\": expected yes or no", value);
}

/* Stores the keyword's index in an enum field, which must have the size of an unsigned. */
static int choice_set(const struct option *row, const char *value, void *base, struct err *e)
{
    unsigned i;
    int rc = option_word_index(row, value, &i, e);
    if (rc == 0)
        memcpy(option_field(row, base), &i, sizeof(i));
    return rc;
}

/* ── strings ── */

int option_name_check(const char *name, size_t max, const char *kind, struct err *e)
{
    size_t len = strspn(name, NAME_CHARS);
    if (name[len] == '\0' && len <= max)
        return 0;
    return err_set(e, ERR_BADARG,
                   "invalid name \"%.70s\": expected %s name of 1 to %zu letters, digits, '-', '_' and '.'", name, kind,
                   max);
}

/* Stores a copy of `value`, unless it is too long. The field stays NULL for an empty value. */
static int text_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (strlen(value) > row->max)
        return err_set(e, ERR_BADARG, "\"%.40s...\" is too long: at most %llu bytes", value,
                       (unsigned long long)row->max);
    char **field = option_field(row, base);
    if (value[0] != '\0')
        *field = xstrdup(value);
    return 0;
}

static int path_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (value[0] != '\0' && value[0] != '/')
        return err_set(e, ERR_BADARG, "invalid path \"%.40s\": expected an absolute path", value);
    return text_set(row, value, base, e);
}

/* Validates an instance address and stores it as a string. */
static int address_set(const struct option *row, const char *value, void *base, struct err *e)
{
    struct address address;
    if (value[0] == '\0')
        return 0;
    int rc = address_parse(value, &address, e);
    if (rc != 0)
        return rc;
    return text_set(row, value, base, e);
}

void option_text_clear(const struct option *row, void *base)
{
    char **field = option_field(row, base);
    free(*field);
    *field = NULL;
}

/* Validates a region name and stores a copy. The field stays NULL for an empty value. */
static int region_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (value[0] == '\0')
        return 0;
    int rc = region_name_check(value, e);
    if (rc != 0)
        return rc;
    return text_set(row, value, base, e);
}

static int removed_set(const struct option *row, const char *value, void *base, struct err *e)
{
    return 0;
}

bool option_always_portable(const char *value)
{
    return true;
}

const struct option_type option_count = {"number", .set = count_set, .is_portable = option_always_portable};
const struct option_type option_count16 = {"number", .set = count16_set, .is_portable = option_always_portable};
const struct option_type option_duration = {"duration", .set = duration_set, .is_portable = option_always_portable};
const struct option_type option_seconds = {"duration", .set = seconds_set, .is_portable = option_always_portable};
const struct option_type option_size = {"size", .set = size_set};
const struct option_type option_yesno = {"yes|no", .set = yesno_set, .is_portable = option_always_portable};
const struct option_type option_choice = {"word", .set = choice_set, .is_portable = option_always_portable};
const struct option_type option_text = {"text", .set = text_set, .clear = option_text_clear};
const struct option_type option_phrase = {"text", .set = text_set, .clear = option_text_clear,
                                          .is_portable = option_always_portable};
const struct option_type option_region = {"region", .set = region_set, .clear = option_text_clear};
const struct option_type option_address = {"address", .set = address_set, .clear = option_text_clear};
const struct option_type option_removed = {"removed", .set = removed_set, .is_portable = option_always_portable};
const struct option_type option_path = {"path", .set = path_set, .clear = option_text_clear};
