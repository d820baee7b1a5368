/* Metric tables and their three renderings: the reply to INFO, the Prometheus text format, and the man page.
 *
 * Each feature describes a struct of values with a table, and has a function that passes both to metrics_emit():
 *
 *     #define AT(member) METRIC_MEMBER(struct cache_counts, member)
 *     static const struct metric rows[] = {
 *         {"cache_hits", "rollcall_cache_hits_total", "Queries answered from the cache.", AT(hits)},
 *     };
 *     const struct metric_table cache_metrics = METRIC_TABLE(INFO_DNS, rows);
 *
 * The Prometheus naming conventions select the type and unit. A name that ends in "_total" is a counter, and any other
 * number is a gauge. If the name contains "_seconds", the value is given in milliseconds and converted. */
#ifndef BASE_METRICS_H
#define BASE_METRICS_H

#include "base/array.h"
#include "base/buf.h"

/* The sections of INFO, in output order. Features can therefore be collected in any order. */
enum info_section {
    INFO_SERVER,
    INFO_CLIENTS,
    INFO_DNS,
    INFO_REGIONS,
    INFO_FORWARD,
    INFO_HEALTH,
    INFO_HOSTS,
    INFO_STORE,
    INFO_CLUSTER,
    INFO_SERVICES,
    INFO_IMPORT,
    INFO_EXPORT,
    INFO_HTTP,
    INFO_NOTIFY,
    INFO_REGISTRY,
    INFO_TOKENS,
    INFO_SECTIONS
};
extern const char *const info_section_names[INFO_SECTIONS];

#define METRIC_ABSENT UINT64_MAX /* A number with this value is omitted. */

struct metric_histogram {
    const uint32_t *bounds_ms; /* upper bounds of all buckets but the last, which is unbounded */
    const uint64_t *counts;    /* per bucket, not cumulative */
    size_t n_buckets;
    uint64_t sum_ms;
};

enum metric_kind { METRIC_NO_MEMBER, METRIC_U64, METRIC_BOOL, METRIC_TEXT, METRIC_HISTOGRAM };

/* Text is shown only by INFO (NULL as an empty string), and a histogram only by Prometheus. */
/* clang-format off */
#define METRIC_MEMBER(type, member)                                                                                    \
    .offset = offsetof(type, member),                                                                                  \
    .kind = _Generic(&((type *)NULL)->member, uint64_t *: METRIC_U64, _Atomic uint64_t *: METRIC_U64,                  \
                     bool *: METRIC_BOOL, const char **: METRIC_TEXT, struct metric_histogram *: METRIC_HISTOGRAM)
#define METRIC_FAMILY .kind = METRIC_NO_MEMBER
#define METRIC_TABLE(section, rows) {section, rows, ARRAY_LEN(rows)}
/* clang-format on */

struct metric_sink;

struct metric {
    const char *field; /* INFO field, or NULL. With `emit` it may contain one placeholder, as in "node<n>". */
    const char *name;  /* Prometheus metric, or NULL. "label=value" adds a series to the preceding METRIC_FAMILY row. */
    const char *help;  /* one line, without backslashes */
    enum metric_kind kind;
    size_t offset;
    /* Replaces the member for lists and dynamic labels. It calls metric_field() and metric_sample() for each item. */
    void (*emit)(const void *values, struct metric_sink *sink);
};

struct metric_table {
    enum info_section section; /* Tables that share a section appear in the order in which they are emitted. */
    const struct metric *rows;
    size_t n_rows;
};

/* The destination of one collection. Set one of the first two members; errors are recorded in the buffers. */
struct metric_sink {
    struct buf *prometheus;         /* receives text format 0.0.4 */
    struct buf *sections;           /* INFO_SECTIONS buffers; that of a section without a table stays empty */
    bool is_skipped[INFO_SECTIONS]; /* These sections get only their title. */
    struct buf *out;                /* private: the current buffer */
    const char *name;               /* private: the current field or metric */
};

typedef void metrics_collect_fn(void *arg, struct metric_sink *sink);

/* Renders `values`, which no other thread may modify. If it is NULL, only the title of the INFO section is written. */
void metrics_emit(struct metric_sink *sink, const struct metric_table *table, const void *values);

/* For metric.emit: writes an INFO line, with `key` in place of the placeholder. Does nothing for Prometheus. */
void metric_field(struct metric_sink *sink, const char *key, const char *fmt, ...) PRINTF_LIKE(3, 4);
/* For metric.emit: writes a sample with labels given as name, value, ..., NULL. Does nothing for INFO. */
void metric_sample(struct metric_sink *sink, uint64_t value, ...) __attribute__((sentinel));

/* Appends the metrics and INFO fields of a NULL-terminated array of tables as mdoc lists, one per INFO section. */
void metrics_write_man(const struct metric_table *const *tables, struct buf *out);

#endif
