/* Converts a service file to pipelined REGISTER requests.
 *
 * The whole file is validated first, so an invalid file registers nothing. If the server rejects an instance, for
 * example because of a configured limit, the others are still registered. An interrupted run can safely be repeated,
 * because an identical registration only renews the lease. */
#include "cli/registrar.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/duration.h"
#include "base/minmax.h"
#include "cli/overrides.h"
#include "cli/own_address.h"
#include "cli/screen.h"

#define FILE_MAX         (UINT64_C(256) << 20)
#define REQUEST_ARGS_MAX 2048 /* the server's limit on arguments per request */
#define FIXED_ARGS       8    /* fixed arguments: REGISTER service address port ID id TTL duration */
#define REPORTED_MAX     20   /* rejected instances that are reported individually */

/* ── reading the file ── */

/* Appends a file, or standard input for "-", to `out`. Prints any error and returns an exit status. */
static int read_all(const char *path, struct buf *out)
{
    bool is_stdin = strcmp(path, "-") == 0;
    FILE *file = is_stdin ? stdin : fopen(path, "re");
    char chunk[65536];
    size_t n = 1;
    if (file == NULL)
        return cli_fail(CLI_REFUSED, "cannot read %s: %s", path, strerror(errno));
    while (n > 0 && !out->failed) {
        n = fread(chunk, 1, sizeof(chunk), file);
        buf_append(out, chunk, n);
    }
    int status = CLI_OK;
    if (ferror(file))
        status = cli_fail(CLI_REFUSED, "cannot read %s: %s", path, strerror(errno));
    else if (out->failed)
        status = cli_fail(CLI_REFUSED, "cannot read %s: the file is larger than %llu MiB", path,
                          (unsigned long long)(FILE_MAX >> 20));
    if (!is_stdin)
        fclose(file);
    return status;
}

/* Prints each newline-terminated line to stderr as a message of the client. */
static void print_lines(const char *lines)
{
    for (const char *at = lines; *at != '\0'; at += strcspn(at, "\n") + 1)
        (void)cli_fail(CLI_OK, "%.*s", (int)strcspn(at, "\n"), at);
}

/* Parses `text` into r->file, and replaces the contents of `warnings`. Returns the result of service_file_parse. */
static int parse_text(struct registrar *r, struct buf *text, const char *address, struct buf *warnings, struct err *e)
{
    static const struct spec_limits limits = {.tags = REQUEST_ARGS_MAX,
                                              .meta = REQUEST_ARGS_MAX,
                                              .ports = REQUEST_ARGS_MAX,
                                              .checks = REQUEST_ARGS_MAX,
                                              .meta_bytes = UINT32_MAX,
                                              .skips_targets =
                                                  true}; /* The server rejects only the affected instance. */
    const struct service_file_options options = {.label = r->label,
                                                 .limits = &limits,
                                                 .size_max = FILE_MAX,
                                                 .address = address,
                                                 .address_option = "--address",
                                                 .allows_leases = true,
                                                 .allows_overrides = true};
    buf_reset(warnings);
    return service_file_parse(buf_cstr(text), text->len, &options, &r->file, warnings, e);
}

/* Parses `text`, and asks the server for the default address only if an instance needs it. Prints any error and returns
 * an exit status. */
static int parse_with_default(struct registrar *r, struct buf *text, const char *address, struct buf *warnings)
{
    struct err e = {.code = 0};
    int rc = parse_text(r, text, address, warnings, &e);
    if (rc == ERR_NOTFOUND && r->may_use_own_address) {
        struct own_address own = {.port = NULL};
        if (own_address_find(&own, &r->cli->client, &e) != 0)
            return cli_fail_err(&e);
        rc = parse_text(r, text, own.text, warnings, &e);
    }
    if (rc != 0)
        return cli_fail(CLI_REFUSED, "%s", e.text);
    return CLI_OK;
}

/* Reads and parses a service file into r->file. `address` is the default instance address, or NULL. Prints warnings and
 * any error, and returns an exit status. */
static int parse(struct registrar *r, const char *path, const char *address)
{
    struct buf text, warnings;
    buf_init(&text, FILE_MAX);
    buf_init(&warnings, 0);
    int status = read_all(path, &text);
    if (status == CLI_OK)
        status = parse_with_default(r, &text, address, &warnings);
    print_lines(buf_cstr(&warnings));
    buf_fini(&warnings);
    buf_fini(&text);
    return status;
}

/* Rejects redacted checks, and instances with so many arguments that the server would close the connection. Prints the
 * first such error and returns CLI_REFUSED, or else returns CLI_OK. */
static int verify_items(const struct registrar *r)
{
    for (size_t i = 0; i < r->file.n; i++) {
        const struct service_file_item *item = &r->file.items[i];
        const struct instance_spec *d = item->spec;
        struct err e;
        for (size_t k = 0; k < d->n_checks; k++)
            if (d->more->checks[k].is_redacted && check_verify_target(&d->more->checks[k], true, &e) != 0)
                return cli_fail(CLI_REFUSED, "%s:%u: %s", r->label, item->line, e.text);
        size_t n = FIXED_ARGS + 2; /* build_request may add NODE */
        ATTRIBUTE_FOREACH (id)     /* Each value takes a keyword and the value, and in a map also a key. */
            n += (attribute_table[id].type == ATTR_MAP ? 3 : 2) * attribute_count(d, id);
        if (n > REQUEST_ARGS_MAX)
            return cli_fail(
                CLI_REFUSED,
                "%s:%u: %s %s: too many tags, metadata entries, ports and checks (REGISTER is limited to %d arguments)",
                r->label, item->line, item->service, d->id, REQUEST_ARGS_MAX);
    }
    return CLI_OK;
}

int registrar_read(struct registrar *r, const char *path, const char *address)
{
    r->label = strcmp(path, "-") == 0 ? "standard input" : path;
    int status = parse(r, path, address);
    if (status != CLI_OK)
        return status;
    return verify_items(r);
}

void registrar_fini(struct registrar *r)
{
    service_file_fini(&r->file);
}

/* ── building a REGISTER request ── */

struct registrar_request {
    const char *items[REQUEST_ARGS_MAX];
    size_t n;
    struct attribute_item values[REQUEST_ARGS_MAX / 2];
    char port[sizeof("65535")], ttl[DURATION_TEXT_MAX], address[ADDRESS_TEXT_MAX];
};

static void put_pair(struct registrar_request *w, const char *a, const char *b)
{
    w->items[w->n++] = a;
    w->items[w->n++] = b;
}

/* Appends the REGISTER arguments for each attribute value: the keyword, the key of a map, and the value unless it is a
 * flag. The arguments may point into w->values. */
static void put_attributes(struct registrar_request *w, const struct instance_spec *d)
{
    struct attribute_item *item = w->values;
    ATTRIBUTE_FOREACH (id) {
        for (size_t i = 0; i < attribute_count(d, id); i++, item++) {
            attribute_get(d, id, i, item);
            w->items[w->n++] = attribute_table[id].keyword;
            if (item->key != NULL)
                w->items[w->n++] = item->key;
            if (attribute_table[id].type != ATTR_FLAG)
                w->items[w->n++] = item->value;
        }
    }
}

/* Replaces the contents of `w` with the REGISTER request for an instance of the file. r->ttl overrides its lease. */
static void build_request(struct registrar_request *w, const struct registrar *r, const struct service_file_item *item)
{
    const struct instance_spec *d = item->spec;
    w->n = 0;
    snprintf(w->port, sizeof(w->port), "%u", d->port);
    put_pair(w, "REGISTER", item->service);
    put_pair(w, spec_address(d, w->address), w->port);
    put_pair(w, "ID", d->id);
    put_pair(w, "TTL", r->ttl != NULL ? r->ttl : duration_format(d->lease_ms, w->ttl));
    put_attributes(w, d);
    if (r->file.backup.registry[0] != '\0' && attribute_count(d, ATTRIBUTE_NODE) == 0)
        put_pair(w, "NODE", ""); /* The node that restores a backup is not the one at which the instance registered. */
}

/* ── sending the requests ── */

/* Counts a rejected instance, and prints the reason for the first REPORTED_MAX rejections. */
static void report_rejection(struct registrar *r, const struct service_file_item *item, const char *reason)
{
    r->n_refused++;
    if (r->n_refused <= REPORTED_MAX)
        (void)cli_fail(CLI_REFUSED, "%s:%u: %s %s: %s", r->label, item->line, item->service, item->spec->id, reason);
}

/* Counts the reply to one REGISTER as a registration or as a rejection, which is printed; both return CLI_OK. An
 * invalid reply or an authentication error is printed and returns a failure status, which ends the run. */
static int handle_reply(struct registrar *r, const struct service_file_item *item, struct reply *reply)
{
    if (reply->type == REPLY_LIST && reply->n >= 2) {
        r->n_registered++;
        bool has_lease = reply->items[1].number > 0;
        if (has_lease)
            r->n_leased++;
        return CLI_OK;
    }
    if (reply->type != REPLY_ERROR)
        return cli_fail(CLI_UNREACHABLE, "invalid reply to REGISTER; check that the server is rollcalld");
    if (reply_is_error(reply, "NOAUTH"))
        return cli_fail(CLI_REFUSED, "%s", reply->text);
    report_rejection(r, item, reply->text);
    return CLI_OK;
}

/* Prints and counts an error reply to the DRAIN of a registered instance, and returns CLI_OK. An invalid reply or an
 * authentication error returns a failure status, which ends the run. */
static int handle_drain_reply(struct registrar *r, const struct service_file_item *item, const struct reply *reply)
{
    if (reply->type == REPLY_NUMBER)
        return CLI_OK;
    if (reply->type != REPLY_ERROR)
        return cli_fail(CLI_UNREACHABLE, "invalid reply to DRAIN; check that the server is rollcalld");
    /* This is always printed, because a second `restore` would skip the instance as already registered. */
    r->n_undrained++;
    (void)cli_fail(CLI_REFUSED, "%s:%u: registered but not drained (run `rollcall drain %s %s`): %s", r->label,
                   item->line, item->service, item->spec->id, reply->text);
    if (reply_is_error(reply, "NOAUTH"))
        return CLI_REFUSED;
    return CLI_OK;
}

/* Reads and counts the replies to an instance's REGISTER and to its DRAIN, if it has one. Returns an exit status, which
 * is CLI_OK even if the server rejected one of them. */
static int read_replies(struct registrar *r, struct client *c, const struct service_file_item *item)
{
    struct reply reply;
    struct err e = {.code = 0};
    if (client_receive(c, &reply, &e) != 0)
        return cli_fail_err(&e);
    int status = handle_reply(r, item, &reply);
    bool is_registered = reply.type != REPLY_ERROR;
    reply_fini(&reply);
    if (status != CLI_OK || !item->is_draining)
        return status;
    if (client_receive(c, &reply, &e) != 0)
        return cli_fail_err(&e);
    if (is_registered) /* Otherwise the instance has already been reported. */
        status = handle_drain_reply(r, item, &reply);
    reply_fini(&reply);
    return status;
}

/* Counts a rejected override, and prints the reason for the first REPORTED_MAX rejections. */
static void report_rejected_override(struct registrar *r, const struct override *o, const char *reason)
{
    r->n_refused++;
    if (r->n_refused > REPORTED_MAX)
        return;
    struct buf target = {0};
    override_print_target(o, &target);
    (void)cli_fail(CLI_REFUSED, "%s: override of %s: %s", r->label, buf_cstr(&target), reason);
    buf_fini(&target);
}

/* Reads the reply to one override, and counts it as set or as rejected; both return CLI_OK. A connection or
 * authentication error is printed and returns a failure status. */
static int read_override_reply(struct registrar *r, struct client *c, const struct override *o)
{
    struct reply reply;
    struct err e = {.code = 0};
    if (client_receive(c, &reply, &e) != 0)
        return cli_fail_err(&e);
    int status = CLI_OK;
    if (reply_is_error(&reply, "NOAUTH"))
        status = cli_fail(CLI_REFUSED, "%s", reply.text);
    else if (reply.type == REPLY_ERROR)
        report_rejected_override(r, o, reply.text);
    else
        r->n_overrides_set++;
    reply_fini(&reply);
    return status;
}

/* Sends `n` overrides in one pipeline, and reads their replies. */
static int set_override_batch(struct registrar *r, struct client *c, const struct override *overrides, size_t n)
{
    struct buf requests = {0};
    struct err e = {.code = 0};
    for (size_t i = 0; i < n; i++)
        override_encode_request(&overrides[i], &requests);
    int rc = client_send(c, &requests, &e);
    buf_fini(&requests);
    if (rc != 0)
        return cli_fail_err(&e);
    int status = CLI_OK;
    for (size_t i = 0; i < n && status == CLI_OK; i++)
        status = read_override_reply(r, c, &overrides[i]);
    return status;
}

/* Sends the file's overrides in batches, and returns an exit status. They precede the instances, so that none is served
 * with the wrong weight or on a drained host. */
static int set_overrides(struct registrar *r, struct client *c)
{
    int status = CLI_OK;
    for (size_t at = 0; at < r->file.n_overrides && status == CLI_OK; at += CLIENT_PIPELINE) {
        size_t n_left = r->file.n_overrides - at;
        status = set_override_batch(r, c, &r->file.overrides[at], MIN(n_left, CLIENT_PIPELINE));
    }
    return status;
}

/* Names the draining instances among the items from `first` to before `end`, whose requests were sent but not answered.
 * The server may have executed a REGISTER without its DRAIN, and a second `restore` would skip that instance. */
static void report_unconfirmed_drains(const struct registrar *r, size_t first, size_t end)
{
    for (size_t i = first; i < end; i++) {
        const struct service_file_item *item = &r->file.items[i];
        if (item->is_draining)
            (void)cli_fail(CLI_REFUSED, "%s:%u: may be registered but not drained (run `rollcall drain %s %s`)",
                           r->label, item->line, item->service, item->spec->id);
    }
}

int registrar_run(struct registrar *r, struct client *c)
{
    struct registrar_request w;
    struct buf requests;
    struct err e = {.code = 0};
    int status = set_overrides(r, c);
    const size_t batch_size = CLIENT_PIPELINE / 2; /* each instance needs up to two requests: REGISTER and DRAIN */
    buf_init(&requests, 0);
    for (size_t at = 0; at < r->file.n && status == CLI_OK;) {
        size_t end = MIN(at + batch_size, r->file.n);
        buf_reset(&requests);
        for (size_t i = at; i < end; i++) {
            const struct service_file_item *item = &r->file.items[i];
            build_request(&w, r, item);
            client_encode(&requests, w.items, w.n);
            if (item->is_draining)
                client_encode(&requests, (const char *const[]){"DRAIN", item->service, item->spec->id}, 3);
        }
        if (client_send(c, &requests, &e) != 0)
            status = cli_fail_err(&e);
        while (at < end && status == CLI_OK) {
            status = read_replies(r, c, &r->file.items[at]);
            if (status == CLI_OK)
                at++;
        }
        report_unconfirmed_drains(r, at, end);
        screen_progress(at, r->file.n);
    }
    buf_fini(&requests);
    return status;
}

int registrar_end(const struct registrar *r)
{
    if (r->n_refused > REPORTED_MAX)
        (void)cli_fail(CLI_REFUSED, "the server rejected %zu more instances or overrides", r->n_refused - REPORTED_MAX);
    if (r->n_refused > 0 || r->n_undrained > 0)
        return CLI_REFUSED;
    return CLI_OK;
}
