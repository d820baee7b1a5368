/* Writes one export: reads the services, formats them and enforces --min-instances.
 *
 * The existing file is left unchanged if the connection fails, the disk is full or too few instances remain. */
#include "cli/export/export.h"

#include <signal.h>
#include <string.h>

#include "base/io/clock.h"
#include "cli/child.h"
#include "cli/export/catalog.h"
#include "cli/export/output.h"
#include "cli/json.h"
#include "cli/screen.h"
#include "cli/signals.h"

#define COMMAND_MAX_MS 60000 /* the command is killed after this time, because it blocks further exports */

/* ── selecting and counting instances ── */

struct export_job {
    struct export *x;
    struct output output;
    struct buf text, warnings;
    struct format_run run;
    size_t n_services;
    size_t n_without_port; /* omitted instances of the service that is being read */
    uint64_t served_counts[EXPORT_MINIMUMS_MAX];
};

static bool has_tag(const struct instance_spec *d, const char *tag)
{
    char folded[TAG_MAX + 1], other[TAG_MAX + 1];
    label_fold(tag, folded);
    for (size_t i = 0; i < d->n_tags; i++)
        if (strcmp(label_fold(d->more->tags[i], other), folded) == 0)
            return true;
    return false;
}

static bool is_selected(void *arg, const struct catalog_instance *i)
{
    struct export_job *w = arg;
    const struct export *x = w->x;
    bool wants_unserved = x->options.is_all || x->format->is_full_dump || x->format->needs_unserved;
    if (!i->is_served && !wants_unserved)
        return false;
    if (x->tag != NULL && !has_tag(i->spec, x->tag))
        return false;
    bool lacks_port = (x->format->takes & FORMAT_TAKES_PORT) != 0 && format_port(i->spec, x->options.port) == 0;
    w->n_without_port += lacks_port && x->options.port == NULL;
    return !lacks_port;
}

static void count(struct export_job *w, const struct catalog_service *s)
{
    uint64_t served = 0;
    char folded[SERVICE_NAME_MAX + 1];
    for (size_t i = 0; i < s->n; i++)
        served += s->instances[i].is_served;
    for (size_t i = 0; i < w->x->n_minimums; i++) {
        const char *service = w->x->minimums[i].service;
        if (service == NULL || strcmp(label_fold(service, folded), s->folded) == 0)
            w->served_counts[i] += served;
    }
    w->n_services += s->n > 0;
}

static int write_service(void *arg, const struct catalog_service *s, struct err *e)
{
    struct export_job *w = arg;
    if ((w->x->format->takes & FORMAT_TAKES_DOMAIN) != 0 && !service_name_is_in_dns(s->name)) {
        format_warn(&w->run, "%s: the service is omitted because a name with a dot is not served in DNS", s->name);
        return 0;
    }
    if (w->n_without_port > 0)
        format_warn(&w->run, "%s: omitted %zu instance%s without a port", s->name, w->n_without_port,
                    w->n_without_port == 1 ? "" : "s");
    w->n_without_port = 0;
    count(w, s);
    w->x->format->service(&w->run, s);
    if (w->text.failed || w->warnings.failed)
        return err_set(e, ERR_NOMEM, "out of memory");
    output_write(&w->output, w->text.data, w->text.len);
    buf_reset(&w->text);
    if (w->run.n_instances < w->x->expected)
        screen_progress(w->run.n_instances, w->x->expected);
    return 0;
}

/* ── messages ── */

/* Prints the warnings unless they are identical to those of the previous export. */
static void print_warnings(struct export_job *w)
{
    struct buf *last = &w->x->last_warnings;
    if (w->warnings.len == last->len && (last->len == 0 || memcmp(w->warnings.data, last->data, last->len) == 0))
        return;
    buf_reset(last);
    buf_append(last, w->warnings.data, w->warnings.len);
    for (const char *at = buf_cstr(&w->warnings); *at != '\0'; at += strcspn(at, "\n") + 1) {
        struct buf line;
        char warning[FORMAT_TEXT_MAX];
        buf_init(&line, 0);
        snprintf(warning, sizeof(warning), "%.*s", (int)strcspn(at, "\n"), at);
        screen_text(&line, warning);
        (void)cli_fail(CLI_OK, "%s", buf_cstr(&line));
        buf_fini(&line);
    }
}

static void print_outcome(const struct export_job *w, bool is_written)
{
    struct buf out;
    if (w->x->path == NULL)
        return;
    buf_init(&out, 0);
    if (w->x->cli->is_json) {
        struct json j = json_line(&out);
        json_text(&j, "event", is_written ? "written" : "unchanged");
        json_text(&j, "file", w->x->path);
        json_int(&j, "services", (int64_t)w->n_services);
        json_int(&j, "instances", (int64_t)w->run.n_instances);
        json_line_end(&j);
    } else {
        buf_puts(&out, is_written ? "wrote " : "unchanged ");
        screen_text(&out, w->x->path);
        buf_printf(&out, ": %zu instance%s of %zu service%s\n", w->run.n_instances, w->run.n_instances == 1 ? "" : "s",
                   w->n_services, w->n_services == 1 ? "" : "s");
    }
    (void)screen_print(&out);
    buf_fini(&out);
}

static bool has_enough(const struct export_job *w)
{
    if (w->x->requires_instances && w->run.n_instances == 0) {
        (void)cli_fail(CLI_TOO_FEW, "%s: no instances are registered",
                       w->x->path != NULL ? "backup file left unchanged" : "no backup written");
        return false;
    }
    for (size_t i = 0; i < w->x->n_minimums; i++) {
        const struct export_minimum *m = &w->x->minimums[i];
        if (w->served_counts[i] >= m->count)
            continue;
        if (w->x->has_reported_too_few)
            return false;
        w->x->has_reported_too_few = true;
        const char *target = w->x->path != NULL ? w->x->path : "nothing";
        (void)cli_fail(CLI_TOO_FEW, "%s %s: %llu served instance%s%s%s, but --min-instances requires %llu", target,
                       w->x->path != NULL ? "was not written" : "was written", (unsigned long long)w->served_counts[i],
                       w->served_counts[i] == 1 ? "" : "s", m->service != NULL ? " of " : "",
                       m->service != NULL ? m->service : "", (unsigned long long)m->count);
        return false;
    }
    w->x->has_reported_too_few = false;
    return true;
}

/* ── writing the file ── */

static int write_text(struct export_job *w, struct client *c, struct err *e)
{
    const struct format *format = w->x->format;
    const struct catalog_reader reader = {!w->x->format->is_full_dump, is_selected, write_service, w,
                                          w->x->options.backup != NULL};
    if (format->begin != NULL)
        format->begin(&w->run);
    int rc = catalog_read(c, w->x->names, w->x->n_names, &reader, e);
    if (rc != 0)
        return rc;
    screen_progress(w->x->expected, w->x->expected); /* finish the display even if the actual count differs */
    if (format->end != NULL)
        format->end(&w->run);
    output_write(&w->output, w->text.data, w->text.len);
    return w->text.failed ? err_set(e, ERR_NOMEM, "out of memory") : 0;
}

static int commit(struct export_job *w, enum export_outcome *outcome, struct err *e)
{
    struct output_serial stamp = {w->run.serial_offset, FORMAT_SERIAL_WIDTH, (uint32_t)(clock_wall_us() / 1000000)};
    bool is_changed;
    if (!has_enough(w)) {
        *outcome = EXPORT_TOO_FEW;
        output_abort(&w->output);
        return 0;
    }
    int rc = output_commit(&w->output, w->run.has_serial ? &stamp : NULL, &is_changed, e);
    if (rc != 0)
        return rc;
    *outcome = is_changed ? EXPORT_WRITTEN : EXPORT_UNCHANGED;
    if (is_changed || !w->x->is_watch)
        print_outcome(w, is_changed);
    return 0;
}

int export_write(struct export *x, struct client *c, enum export_outcome *outcome, struct err *e)
{
    struct export_job w = {.x = x};
    buf_init(&w.text, 0);
    buf_init(&w.warnings, 0);
    w.run = (struct format_run){.options = &x->options, .out = &w.text, .warnings = &w.warnings};
    int rc = output_begin(&w.output, x->path, e);
    w.output.is_secret = x->options.backup != NULL;
    if (rc == 0)
        rc = write_text(&w, c, e);
    if (rc == 0) {
        print_warnings(&w);
        rc = commit(&w, outcome, e);
    } else {
        output_abort(&w.output);
    }
    buf_fini(&w.text);
    buf_fini(&w.warnings);
    return rc;
}

/* ── post-export command ── */

static bool is_stop_signal(int signo)
{
    return signo == SIGTERM || signo == SIGINT || signo == SIGHUP || signo == SIGQUIT;
}

int export_command(const struct export *x, int *status)
{
    struct child c;
    int stop_signal = 0;
    uint64_t deadline = clock_mono_ms() + COMMAND_MAX_MS;
    *status = CLI_OK;
    if (x->command == NULL)
        return 0;
    *status = child_start(&c, x->command);
    if (*status != CLI_OK)
        return 0;
    for (child_poll(&c); !c.has_exited; child_poll(&c)) {
        int signo = signals_wait(deadline);
        if (is_stop_signal(signo)) {
            stop_signal = signo;
            child_signal(&c, signo);
        } else if (signo == 0) {
            (void)cli_fail(CLI_REFUSED, "command %s timed out after %d s and was killed", x->command[0],
                           COMMAND_MAX_MS / 1000);
            child_signal(&c, SIGKILL);
            deadline = UINT64_MAX;
        }
    }
    *status = c.status;
    if (c.status != 0 && stop_signal == 0)
        (void)cli_fail(CLI_REFUSED, "command %s exited with status %d", x->command[0], c.status);
    return stop_signal;
}
