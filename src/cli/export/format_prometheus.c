/* Writes the registered instances as Prometheus scrape targets in the file_sd format, for `rollcall export`. Each
 * instance is a separate target group, because it has its own labels.
 *
 * The `service` label stays on the time series; __meta_ labels are dropped after relabeling. Values are JSON-escaped,
 * so registered data cannot break out of a string. */
#include <ctype.h>
#include <string.h>

#include "cli/export/format.h"

static void write_label(struct format_run *f, const char *name, const char *value)
{
    buf_printf(f->out, ", \"__meta_rollcall_%s\": ", name);
    buf_json_string(f->out, value, strlen(value));
}

/* Writes all tags as one label, if there are any. As for Consul, commas surround each tag, so that a relabeling rule
 * can match ",v2,". */
static void write_tags(struct format_run *f, const struct instance_spec *spec)
{
    struct buf tags = {0};
    if (spec->n_tags == 0)
        return;
    buf_putc(&tags, ',');
    for (size_t i = 0; i < spec->n_tags; i++)
        buf_printf(&tags, "%s,", spec->more->tags[i]);
    write_label(f, "tags", buf_cstr(&tags));
    buf_fini(&tags);
}

/* Builds the label name for a metadata key, replacing characters other than letters and digits with '_'. */
static void meta_label(const char *key, char out[FORMAT_TEXT_MAX])
{
    size_t len = strlen(strcpy(out, "metadata_"));
    for (; *key != '\0' && len + 1 < FORMAT_TEXT_MAX; key++)
        out[len++] = isalnum((unsigned char)*key) ? *key : '_';
    out[len] = '\0';
}

/* Returns true if one of the first `n` metadata keys maps to this label. */
static bool is_taken(const struct instance_spec *spec, size_t n, const char *label)
{
    char other[FORMAT_TEXT_MAX];
    for (size_t i = 0; i < n; i++) {
        meta_label(spec->more->meta[i].key, other);
        if (strcmp(other, label) == 0)
            return true;
    }
    return false;
}

/* Writes a label for each metadata key. A key whose label an earlier key has taken is omitted with a warning. */
static void write_meta(struct format_run *f, const struct catalog_service *s, const struct instance_spec *spec)
{
    char label[FORMAT_TEXT_MAX];
    for (size_t i = 0; i < spec->n_meta; i++) {
        meta_label(spec->more->meta[i].key, label);
        if (is_taken(spec, i, label))
            format_warn(f,
                        "%s %s: metadata key \"%s\" is omitted because another key maps to the same Prometheus label",
                        s->name, spec->id, spec->more->meta[i].key);
        else
            write_label(f, label, spec->more->meta[i].value);
    }
}

/* Writes an instance as one target group with its labels, and counts it. Only one that is not served has a state
 * label. */
static void write_instance(struct format_run *f, const struct catalog_service *s, const struct catalog_instance *i)
{
    const struct instance_spec *spec = i->spec;
    char endpoint[FORMAT_ENDPOINT_MAX];
    format_begin_json_instance(f);
    buf_printf(f->out, "{\"targets\": [\"%s\"], \"labels\": {\"service\": \"%s\"",
               format_endpoint(spec, format_port(spec, f->options->port), endpoint), s->name);
    write_label(f, "id", spec->id);
    if (!i->is_served)
        write_label(f, "state", instance_state_name(i->state));
    if (attribute_text(spec, ATTRIBUTE_REGION) != NULL)
        write_label(f, "region", attribute_text(spec, ATTRIBUTE_REGION));
    if (attribute_text(spec, ATTRIBUTE_SOURCE) != NULL)
        write_label(f, "source", attribute_text(spec, ATTRIBUTE_SOURCE));
    write_tags(f, spec);
    write_meta(f, s, spec);
    buf_puts(f->out, "}}");
}

static void begin(struct format_run *f)
{
    buf_putc(f->out, '[');
}

static void service(struct format_run *f, const struct catalog_service *s)
{
    for (size_t i = 0; i < s->n; i++)
        write_instance(f, s, &s->instances[i]);
}

static void end(struct format_run *f)
{
    if (f->n_instances > 0)
        buf_putc(f->out, '\n');
    buf_puts(f->out, "]\n");
}

const struct format format_prometheus = {
    .name = "prometheus", .takes = FORMAT_TAKES_PORT, .begin = begin, .service = service, .end = end};
