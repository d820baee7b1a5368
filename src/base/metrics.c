/* Writes the server's metrics as the reply to INFO, in the Prometheus text format, and as lists for the man pages.
 * Output is written row by row, which keeps the samples of a metric together as Prometheus requires. */
#include "base/metrics.h"

#include <ctype.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "base/text/utf8.h"

#define FIELD_MAX 2048 /* Holds the value of an option. */

const char *const info_section_names[INFO_SECTIONS] = {"server", "clients", "dns",      "regions",  "forward", "health",
                                                       "hosts",  "store",   "cluster",  "services", "import",  "export",
                                                       "http",   "notify",  "registry", "tokens"};

/* Returns the Prometheus type of a metric. */
static const char *type_name(const struct metric *row)
{
    const char *suffix = strrchr(row->name, '_');
    if (row->kind == METRIC_HISTOGRAM)
        return "histogram";
    if (cstr_equal(suffix, "_total"))
        return "counter";
    return "gauge";
}

void metric_field(struct metric_sink *sink, const char *key, const char *fmt, ...)
{
    if (sink->sections == NULL)
        return;
    char value[FIELD_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(value, sizeof(value), fmt, args);
    va_end(args);
    const char *placeholder_end = strchr(sink->name, '>');
    buf_append(sink->out, sink->name, strcspn(sink->name, "<"));
    if (placeholder_end != NULL)
        buf_printf(sink->out, "%s%s", key, placeholder_end + 1);
    buf_printf(sink->out, ":%s\r\n", value);
}

/* Ends a Prometheus sample with its value. For a metric in seconds, `value` is in milliseconds and is converted. */
static void write_value(struct metric_sink *sink, uint64_t value)
{
    if (strstr(sink->name, "_seconds") != NULL)
        buf_printf(sink->out, " %" PRIu64 ".%03" PRIu64 "\n", value / 1000, value % 1000);
    else
        buf_printf(sink->out, " %" PRIu64 "\n", value);
}

/* Writes a quoted label value. The text format has only three escapes, and one invalid byte fails the whole scrape. */
static void write_label_value(struct buf *out, const char *text)
{
    const uint8_t *at = (const uint8_t *)text;
    const uint8_t *end = at + strlen(text);
    buf_putc(out, '"');
    while (at < end) {
        size_t len = utf8_char_len(at, (size_t)(end - at));
        if (*at == '\n')
            buf_puts(out, "\\n");
        else if (*at == '"' || *at == '\\')
            buf_printf(out, "\\%c", *at);
        else if (len == 0 || utf8_is_control(at, len))
            buf_puts(out, UTF8_REPLACEMENT);
        else
            buf_append(out, at, len);
        at += len > 0 ? len : 1;
    }
    buf_putc(out, '"');
}

void metric_sample(struct metric_sink *sink, uint64_t value, ...)
{
    if (sink->prometheus == NULL)
        return;
    bool has_labels = false;
    va_list args;
    va_start(args, value);
    buf_puts(sink->out, sink->name);
    for (const char *label = va_arg(args, const char *); label != NULL; label = va_arg(args, const char *)) {
        const char *text = va_arg(args, const char *);
        buf_printf(sink->out, "%c%s=", has_labels ? ',' : '{', label);
        write_label_value(sink->out, text);
        has_labels = true;
    }
    va_end(args);
    if (has_labels)
        buf_putc(sink->out, '}');
    write_value(sink, value);
}

/* Writes the Prometheus samples of a histogram: the cumulative buckets with bounds in seconds, the count and the
 * sum. */
static void write_histogram(struct metric_sink *sink, const struct metric_histogram *h)
{
    uint64_t count = 0;
    for (size_t i = 0; i < h->n_buckets; i++) {
        char bound[16] = "+Inf";
        if (i + 1 < h->n_buckets)
            snprintf(bound, sizeof(bound), "%g", h->bounds_ms[i] / 1e3);
        count += h->counts[i];
        buf_printf(sink->out, "%s_bucket{le=\"%s\"} %" PRIu64 "\n", sink->name, bound, count);
    }
    buf_printf(sink->out, "%s_count %" PRIu64 "\n%s_sum", sink->name, count, sink->name);
    write_value(sink, h->sum_ms);
}

static uint64_t read_number(const struct metric *row, const void *member)
{
    if (row->kind == METRIC_BOOL)
        return *(const bool *)member;
    return *(const uint64_t *)member;
}

/* Writes a row for Prometheus. A name of the form "label=value" adds a sample to the current metric. Any other name
 * starts a new metric with its HELP and TYPE lines, followed by its value if the row has a member. */
static void write_prometheus_row(struct metric_sink *sink, const struct metric *row, const void *member)
{
    const char *equals = strchr(row->name, '=');
    if (equals != NULL) {
        buf_printf(sink->out, "%s{%.*s=\"%s\"}", sink->name, (int)(equals - row->name), row->name, equals + 1);
        write_value(sink, read_number(row, member));
        return;
    }
    sink->name = row->name;
    buf_printf(sink->out, "# HELP %s %s\n# TYPE %s %s\n", row->name, row->help, row->name, type_name(row));
    if (row->kind == METRIC_HISTOGRAM)
        write_histogram(sink, member);
    else if (row->kind != METRIC_NO_MEMBER)
        metric_sample(sink, read_number(row, member), NULL);
}

/* Makes the row the sink's current INFO field, and writes its line if the row has a member. */
static void write_info_row(struct metric_sink *sink, const struct metric *row, const void *member)
{
    sink->name = row->field;
    if (row->kind == METRIC_TEXT) {
        const char *const *text = member;
        metric_field(sink, "", "%s", cstr_or_empty(*text));
    } else if (row->kind != METRIC_NO_MEMBER) {
        metric_field(sink, "", "%" PRIu64, read_number(row, member));
    }
}

void metrics_emit(struct metric_sink *sink, const struct metric_table *table, const void *values)
{
    bool is_info = sink->sections != NULL;
    const char *title = info_section_names[table->section];
    sink->out = is_info ? &sink->sections[table->section] : sink->prometheus;
    if (is_info && sink->out->len == 0)
        buf_printf(sink->out, "# %c%s\r\n", toupper((unsigned char)title[0]), title + 1);

    if (values == NULL || sink->is_skipped[table->section])
        return;
    for (size_t i = 0; i < table->n_rows; i++) {
        const struct metric *row = &table->rows[i];
        const void *member = (const char *)values + row->offset;
        bool is_absent = row->kind == METRIC_U64 && read_number(row, member) == METRIC_ABSENT;
        const char *name = is_info ? row->field : row->name;
        if (is_absent || name == NULL)
            continue;

        if (is_info)
            write_info_row(sink, row, member);
        else
            write_prometheus_row(sink, row, member);
        if (row->emit != NULL)
            row->emit(values, sink);
    }
}

/* Appends the list item of a row. `family` is the metric to which a name of the form "label=value" belongs. */
static void write_man_item(const struct metric *row, const char *family, struct buf *out)
{
    buf_puts(out, ".It");
    if (row->name != NULL && strchr(row->name, '=') != NULL)
        buf_printf(out, " Ic %s{%s}", family, row->name);
    else if (row->name != NULL)
        buf_printf(out, " Ic %s%s", row->name, row->kind == METRIC_HISTOGRAM ? " Bq histogram" : "");
    if (row->field != NULL)
        buf_printf(out, " Pq Sy %s", row->field);
    buf_printf(out, "\n%s\n", row->help);
}

void metrics_write_man(const struct metric_table *const *tables, struct buf *out)
{
    for (size_t t = 0; tables[t] != NULL; t++) {
        const struct metric_table *table = tables[t];
        if (t == 0 || tables[t - 1]->section != table->section)
            buf_printf(out, ".Ss Section %s\n.Bl -tag -width Ds -compact\n", info_section_names[table->section]);

        const char *family = NULL;
        for (const struct metric *row = table->rows; row < table->rows + table->n_rows; row++) {
            if (row->name != NULL && strchr(row->name, '=') == NULL)
                family = row->name;
            write_man_item(row, family, out);
        }

        if (tables[t + 1] == NULL || tables[t + 1]->section != table->section)
            buf_puts(out, ".El\n");
    }
}
