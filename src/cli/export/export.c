/* Writes the output of `rollcall export` once: reads the services, formats them and enforces --min-instances.
 *
 * The existing file is left unchanged if the connection fails, the disk is full or too few instances remain. */
#include "cli/export/export.h"

#include <signal.h>
#include <string.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/text/cstr.h"
#include "cli/child.h"
#include "cli/export/catalog.h"
#include "cli/export/output.h"
#include "cli/json.h"
#include "client/signals.h"
#include "client/cmdline/screen.h"
#include "client/server_info.h"
#include "platform/config/config.h"

#define COMMAND_MAX_MS 60000 /* the command is killed after this time, because it blocks further exports */

static const char *plural(uint64_t n)
{
    return n == 1 ? "" : "s";
}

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

/* Returns true if the instance is exported: the service's name has it or the export includes unserved ones, and it has
 * the port that the format needs. Counts the instances that lack a main port in job->n_without_port. */
static bool select_instance(void *arg, const struct catalog_instance *i)
{
    struct export_job *job = arg;
    const struct export *x = job->x;
    bool wants_unserved = x->options.is_all || x->format->is_full_dump || x->format->needs_unserved;
    if (!catalog_is_in_service(i) && !wants_unserved)
        return false;
    bool needs_port = (x->format->takes & FORMAT_TAKES_PORT) != 0;
    if (!needs_port || format_port(i->spec, x->options.port) != 0)
        return true;
    if (x->options.port == NULL) /* An instance without the port that --port names is omitted silently. */
        job->n_without_port++;
    return false;
}

/* Adds the service's served instances to the --min-instances requirements that cover it. Also counts the service in
 * job->n_services unless it is empty. */
static void count_served(struct export_job *job, const struct catalog_service *s)
{
    uint64_t n_served = 0;
    for (size_t i = 0; i < s->n; i++)
        if (s->instances[i].is_served)
            n_served++;
    for (size_t i = 0; i < job->x->n_minimums; i++) {
        const char *service = job->x->minimums[i].service;
        char folded[SERVICE_NAME_MAX + 1];
        if (service == NULL || strcmp(label_fold(service, folded), s->folded) == 0)
            job->served_counts[i] += n_served;
    }
    if (s->n > 0)
        job->n_services++;
}

/* Returns why DNS has no name of the service, or NULL. */
static const char *why_not_in_dns(const struct catalog_service *s)
{
    if (!service_name_is_in_dns(s->name))
        return "a name with a dot is not served in DNS";
    if (s->n > 0 && (s->instances[0].records[LISTED_SERVICE] & CATALOG_PUBLISHED) == 0)
        return "the server's zone file defines its name";
    return NULL;
}

static void spill(struct format_run *f)
{
    output_write(&CONTAINER_OF(f, struct export_job, run)->output, f->out->data, f->out->len);
    buf_reset(f->out);
}

/* Called for each service read. Formats and counts it, appends the text to the temporary file, and updates the progress
 * display. Formats with DNS names skip a service that is not in DNS, with a warning. Returns 0. */
static int write_service(void *arg, const struct catalog_service *s, struct err *e)
{
    struct export_job *job = arg;
    const char *reason = why_not_in_dns(s);
    if ((job->x->format->takes & FORMAT_TAKES_DOMAIN) != 0 && reason != NULL) {
        format_warn(&job->run, "%s: the service is omitted because %s", s->name, reason);
        return 0;
    }
    if (job->n_without_port > 0)
        format_warn(&job->run, "%s: omitted %zu instance%s without a port", s->name, job->n_without_port,
                    plural(job->n_without_port));
    job->n_without_port = 0;
    count_served(job, s);
    job->x->format->service(&job->run, s);
    spill(&job->run);
    if (job->run.n_instances < job->x->expected)
        screen_progress(job->run.n_instances, job->x->expected);
    return 0;
}

/* ── messages ── */

/* Prints the warnings to stderr and remembers them, unless they are identical to those of the previous export. */
static void print_warnings(struct export_job *job)
{
    struct buf *last = &job->x->last_warnings;
    if (strcmp(buf_cstr(&job->warnings), buf_cstr(last)) == 0)
        return;
    buf_reset(last);
    buf_append(last, job->warnings.data, job->warnings.len);
    for (const char *at = buf_cstr(&job->warnings); *at != '\0'; at += strcspn(at, "\n") + 1) {
        struct buf line = {0};
        char warning[FORMAT_TEXT_MAX];
        CSTR_COPY_UNTIL(warning, at, "\n");
        screen_text(&line, warning);
        cli_fail(CLI_OK, "%s", buf_cstr(&line));
        buf_fini(&line);
    }
}

/* Prints whether the file was written, with the numbers of instances and services. Prints nothing if the export itself
 * goes to standard output. */
static void print_outcome(const struct export_job *job, bool is_written)
{
    struct buf out = {0};
    if (job->x->path == NULL)
        return;

    if (job->x->cli->is_json) {
        struct json j = json_line(&out);
        json_text(&j, "event", is_written ? "written" : "unchanged");
        json_text(&j, "file", job->x->path);
        json_int(&j, "services", (int64_t)job->n_services);
        json_int(&j, "instances", (int64_t)job->run.n_instances);
        json_line_end(&j);
    } else {
        buf_puts(&out, is_written ? "wrote " : "unchanged ");
        screen_text(&out, job->x->path);
        buf_printf(&out, ": %zu instance%s of %zu service%s\n", job->run.n_instances, plural(job->run.n_instances),
                   job->n_services, plural(job->n_services));
    }
    screen_print(&out);
    buf_fini(&out);
}

static void print_too_few(const struct export *x, const struct export_minimum *minimum, uint64_t n_served)
{
    const char *subject = "nothing";
    const char *outcome = "was written";
    if (x->path != NULL) {
        subject = x->path;
        outcome = "was not written";
    }
    const char *of = "";
    const char *service = "";
    if (minimum->service != NULL) {
        of = " of ";
        service = minimum->service;
    }
    cli_fail(CLI_TOO_FEW, "%s %s: %llu served instance%s%s%s, but --min-instances requires %llu", subject, outcome,
             (unsigned long long)n_served, plural(n_served), of, service, (unsigned long long)minimum->count);
}

/* Returns true if the export meets --min-instances and, for a backup, is not empty. Otherwise prints why not. A
 * violation of --min-instances is printed only once until the requirement is met again. */
static bool check_minimums(const struct export_job *job)
{
    if (job->x->requires_instances && job->run.n_instances == 0) {
        cli_fail(CLI_TOO_FEW, "%s: no instances are registered",
                 job->x->path != NULL ? "backup file left unchanged" : "no backup written");
        return false;
    }
    for (size_t i = 0; i < job->x->n_minimums; i++) {
        const struct export_minimum *m = &job->x->minimums[i];
        if (job->served_counts[i] >= m->count)
            continue;
        if (!job->x->has_reported_too_few)
            print_too_few(job->x, m, job->served_counts[i]);
        job->x->has_reported_too_few = true;
        return false;
    }
    job->x->has_reported_too_few = false;
    return true;
}

/* ── writing the file ── */

/* Asks which metadata the server publishes, because a zone must show no more than its DNS does. */
static int read_txt_meta(struct client *c, char out[CONFIG_TXT_META_MAX + 1], struct err *e)
{
    struct reply info;
    int rc = client_call(c, (const char *const[]){"INFO", "dns"}, 2, &info, e);
    if (rc == 0)
        rc = reply_expect(&info, REPLY_TEXT, "INFO", e);
    if (rc != 0)
        return rc;
    server_info_field(info.text, "txt_meta", out, CONFIG_TXT_META_MAX + 1);
    reply_fini(&info);
    return 0;
}

/* Reads the static records for a whole zone. If they cannot be had at all, the export goes without them. */
static int read_static_records(struct export_job *job, struct client *c, struct err *e)
{
    struct err cause = {.code = 0};
    if (job->x->format != &format_zone || !job->x->options.is_unlisted)
        return 0;
    int rc = static_records_read(c, job->x->options.domain, &job->run.statics, &cause);
    if (rc == ERR_NOTFOUND)
        format_warn(&job->run, "the zone lacks the server's static records: %s", cause.text);
    else if (rc != 0)
        return err_set(e, rc, "%s", cause.text);
    return 0;
}

/* Reads the services from the server, and writes the whole formatted export to the temporary file. Returns 0 or an
 * error. */
static int write_text(struct export_job *job, struct client *c, struct err *e)
{
    const struct format *format = job->x->format;
    const struct catalog_reader reader = {.resolves_hosts = !format->is_full_dump,
                                          .tag = job->x->tag,
                                          .filter = select_instance,
                                          .on_service = write_service,
                                          .arg = job,
                                          .has_hosts = &job->x->has_hosts,
                                          .needs_secrets = job->x->options.backup != NULL};
    job->x->has_hosts = false;
    if (format->begin != NULL)
        format->begin(&job->run);
    int rc = catalog_read(c, job->x->names, job->x->n_names, &reader, e);
    if (rc != 0)
        return rc;

    screen_progress(job->x->expected, job->x->expected); /* finish the display even if the actual count differs */
    if (format->end != NULL)
        format->end(&job->run);
    output_write(&job->output, job->text.data, job->text.len);
    return 0;
}

/* Like write_text, for the nftables format. It counts each address as a service, and each target as an instance. */
static int write_rules(struct export_job *job, struct client *c, struct err *e)
{
    struct virtual_table *t = job->x->virtuals;
    int rc = virtual_read(t, c, e);
    if (rc != 0)
        return rc;
    virtual_inspect_routes(t);
    job->n_services = t->n;
    for (size_t i = 0; i < t->n; i++)
        job->run.n_instances += t->entries[i].n_targets;
    nftables_write_table(t, &job->text);
    output_write(&job->output, job->text.data, job->text.len);
    return 0;
}

/* Installs the temporary file, or discards it if there are too few instances, and sets *outcome. Prints the outcome,
 * except for an unchanged file with --watch. A zone's serial number is at least the current Unix time. Returns 0 or a
 * write error. */
static int commit(struct export_job *job, enum export_outcome *outcome, struct err *e)
{
    /* A revision would not do: its low 32 bits wrap every 72 minutes, which a secondary would see as a decrease. */
    struct output_serial stamp = {job->run.serial_offset, FORMAT_SERIAL_WIDTH, (uint32_t)(clock_wall_us() / 1000000)};
    bool is_changed;
    if (!check_minimums(job)) {
        *outcome = EXPORT_TOO_FEW;
        output_abort(&job->output);
        return 0;
    }
    if (job->x->written_fd != NULL)
        *job->x->written_fd = dup(fileno(job->output.file));
    int rc = output_commit(&job->output, job->run.has_serial ? &stamp : NULL, &is_changed, e);
    if (rc != 0)
        return rc;
    *outcome = is_changed ? EXPORT_WRITTEN : EXPORT_UNCHANGED;
    if (is_changed || !job->x->is_watch)
        print_outcome(job, is_changed);
    return 0;
}

int export_write(struct export *x, struct client *c, enum export_outcome *outcome, struct err *e)
{
    struct export_job job = {.x = x};
    char txt_meta[CONFIG_TXT_META_MAX + 1] = "";
    job.run = (struct format_run){
        .options = &x->options, .txt_meta = txt_meta, .out = &job.text, .spill = spill, .warnings = &job.warnings};
    int rc = output_begin(&job.output, x->path, x->options.backup != NULL, e);
    if (rc == 0 && x->format == &format_zone)
        rc = read_txt_meta(c, txt_meta, e);
    if (rc == 0)
        rc = read_static_records(&job, c, e);
    if (rc == 0)
        rc = x->virtuals != NULL ? write_rules(&job, c, e) : write_text(&job, c, e);
    if (rc == 0) {
        print_warnings(&job);
        rc = commit(&job, outcome, e);
    } else {
        output_abort(&job.output);
    }

    static_records_fini(&job.run.statics);
    buf_fini(&job.text);
    buf_fini(&job.warnings);
    return rc;
}

/* ── post-export command ── */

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
        if (signals_is_stop(signo)) {
            stop_signal = signo;
            child_signal(&c, signo);
        } else if (signo == 0) {
            cli_fail(CLI_REFUSED, "command %s timed out after %d s and was killed", x->command[0],
                     COMMAND_MAX_MS / 1000);
            child_signal(&c, SIGKILL);
            deadline = UINT64_MAX;
        }
    }

    *status = c.status;
    if (c.status != 0 && stop_signal == 0)
        cli_fail(CLI_REFUSED, "command %s exited with status %d", x->command[0], c.status);
    return stop_signal;
}
