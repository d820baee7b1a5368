/* Copies a service instance that the agent has found on this host, and derives its registration and the health checks
 * that the agent runs.
 *
 * For the server, each check that the agent runs becomes a delegated check (agent:NAME) at the same position, so that
 * its tag, name and notes still apply. The health that the source knows follows as one more. */
#include "agent/local.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/arena.h"
#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/check.h"
#include "control/servicefile/file.h"

#define ID_HASH_LEN 8   /* digits that stand for the end of an ID which leaves no room for the suffix */
#define ORIGIN_MAX  120 /* With the host's name, it fits into SOURCE_MAX. */

/* ── copying ── */

/* Returns whether a check can connect only to the address of the instance. */
static bool is_confined(const struct source_instance *in, const struct check_spec *check)
{
    char own[ADDRESS_TEXT_MAX];
    const char *address = in->check_address;
    if (address == NULL)
        address = spec_target(in->spec, NULL, own);
    bool is_name = in->check_address == NULL && in->spec->has_host && strcmp(address, SOURCE_HOST_ADDRESS) != 0;
    bool is_probe = check->type != CHECK_SCRIPT && check->type != CHECK_TTL;
    if (is_name || !is_probe || check->redirects > 0)
        return false;
    return check->host[0] == '\0' || strcmp(check->host, address) == 0;
}

static int validate(const struct source_instance *in, struct err *e)
{
    char label[CHECK_LABEL_MAX];
    for (size_t k = 0; in->is_confined && k < in->spec->n_checks; k++) {
        const struct check_spec *check = &in->spec->more->checks[k];
        if (!is_confined(in, check))
            return err_set(e, ERR_BADARG,
                           "check \"%s\" is not allowed: expected a network check of the instance's own IP address, "
                           "without redirects",
                           check_label(check, label));
    }
    return service_name_check(in->service, e);
}

/* Returns a copy of an argv array in one block. */
static char **copy_argv(char *const *argv)
{
    size_t n = 0;
    size_t size = 0;
    for (; argv[n] != NULL; n++)
        size += strlen(argv[n]) + 1;
    char **copy = xcalloc(1, (n + 1) * sizeof(*copy) + size);
    char *text = (char *)&copy[n + 1];
    for (size_t i = 0; i < n; i++) {
        copy[i] = strcpy(text, argv[i]);
        text += strlen(text) + 1;
    }
    return copy;
}

static void copy_commands(struct local_instance *i, const struct source_instance *in)
{
    i->commands = xcalloc(in->spec->n_checks, sizeof(*i->commands));
    for (size_t k = 0; in->file != NULL && k < in->spec->n_checks; k++) {
        const struct service_command *command = service_file_command(in->file, &in->spec->more->checks[k]);
        if (command != NULL)
            i->commands[k] = copy_argv(command->argv);
    }
}

static size_t text_size(const char *text)
{
    return text != NULL ? strlen(text) + 1 : 0;
}

/* Copies `text` to *storage, and advances that. Returns the copy, or NULL if `text` is NULL. */
static const char *copy_text(char **storage, const char *text)
{
    if (text == NULL)
        return NULL;
    const char *copy = strcpy(*storage, text);
    *storage += text_size(text);
    return copy;
}

int local_new(const struct source_instance *in, struct local_instance **out, struct err *e)
{
    int rc = validate(in, e);
    if (rc != 0)
        return rc;
    size_t size = text_size(in->service) + text_size(in->origin) + text_size(in->output) + text_size(in->check_address);
    struct local_instance *i = xcalloc(1, sizeof(*i) + size);
    list_init(&i->link);
    i->stated = *in;
    i->stated.file = NULL;
    spec_ref(in->spec);
    char *storage = i->strings;
    i->stated.service = copy_text(&storage, in->service);
    i->stated.origin = copy_text(&storage, in->origin);
    i->stated.output = copy_text(&storage, in->output);
    i->stated.check_address = copy_text(&storage, in->check_address);
    copy_commands(i, in);
    i->choices = xcalloc(in->spec->n_checks, sizeof(*i->choices));
    *out = i;
    return 0;
}

void local_free(struct local_instance *i)
{
    for (size_t k = 0; k < i->stated.spec->n_checks; k++)
        free(i->commands[k]);
    free(i->commands);
    free(i->choices);
    spec_unref(i->stated.spec);
    spec_unref(i->registered);
    spec_unref(i->probed);
    free(i);
}

/* Returns whether the agent runs check `k` of the stated spec. */
static bool local_runs_check(const struct local_instance *i, size_t k)
{
    enum check_type type = i->stated.spec->more->checks[k].type;
    if (type == CHECK_SCRIPT)
        return i->commands[k] != NULL;
    return type != CHECK_TTL;
}

size_t local_stated_index(const struct local_instance *i, size_t k)
{
    for (size_t stated = 0;; stated++) {
        if (!local_runs_check(i, stated))
            continue;
        if (k == 0)
            return stated;
        k--;
    }
}

enum port_cover local_port_cover(const struct local_instance *i)
{
    enum port_cover cover = spec_port_cover(i->registered);
    if (i->probed == NULL)
        return cover;
    return MAX(cover, spec_port_cover(i->probed)); /* The registered checks have only their names. */
}

bool local_has_address_choice(const struct local_instance *i)
{
    const struct instance_spec *d = i->probed;
    if (!d->has_v4 || !d->has_v6)
        return false;

    /* Without the servers' SYNs, a check that passed at one address would keep the dead one in DNS too. */
    bool has_opted_out = cstr_equal(spec_meta(d, PORT_CHECK_KEY), "no");
    return spec_may_accept_tcp(d) && !has_opted_out && local_port_cover(i) != PORT_EXEMPT;
}

/* ── deriving the specs ── */

/* What replaces the parts of the stated spec. */
struct spec_parts {
    const struct agent_host *host;
    const char *address; /* NULL keeps the address */
    bool is_on_loopback;
    char id[INSTANCE_ID_MAX + 1], source[SOURCE_MAX + 1];
    char host_address[ADDRESS_TEXT_MAX]; /* the first of host->address, because a Consul node has only one */
    const char **checks;
    size_t n_checks;
    struct meta *meta;
    size_t n_meta;
};

/* Writes the name of a check for the server. It has no credentials, query or arguments. */
static void write_check_name(struct buf *out, const struct check_spec *check, char *const *argv)
{
    const char *rest = check->path;
    buf_printf(out, "%s:", check_type_name(check->type));
    if (argv != NULL) {
        rest = argv[0];
    } else {
        bool is_v6 = strchr(check->host, ':') != NULL;
        buf_printf(out, is_v6 ? "//[%s]" : "//%s", check->host);
        if (check->port != 0)
            buf_printf(out, ":%u", check->port);
        if (rest[0] != '\0' && rest[0] != '/')
            buf_putc(out, '/');
    }
    buf_append(out, rest, MIN(strspn(rest, CHECK_DELEGATED_CHARS), (size_t)CHECK_LABEL_MAX));
}

/* Returns the delegated check that stands for `check`, in the arena. Its name ends with `position`, unless that is
 * 0. */
static const char *delegate(struct arena *arena, const struct check_spec *check, char *const *argv, size_t position)
{
    char tag[CHECK_SPEC_TEXT_MAX];
    struct buf text = {0};
    buf_puts(&text, CHECK_DELEGATED);
    write_check_name(&text, check, argv);
    if (position > 0)
        buf_printf(&text, "[%zu]", position);
    if (check->has_tag)
        buf_printf(&text, " tag=%s", check_tag(check, tag));
    if (check->initial != CHECK_NONE)
        buf_printf(&text, " initial=%s", check_status_name(check->initial));
    const char *copy = arena_copy(arena, buf_cstr(&text), text.len);
    buf_fini(&text);
    return copy;
}

static bool has_check(const struct spec_parts *p, const char *text)
{
    for (size_t k = 0; k < p->n_checks; k++)
        if (strcmp(p->checks[k], text) == 0)
            return true;
    return false;
}

static void write_id(const char *stated, const char *suffix, char out[INSTANCE_ID_MAX + 1])
{
    enum { ROOM = INSTANCE_ID_MAX - AGENT_SUFFIX_LEN - 1 };
    if (strlen(stated) <= ROOM) {
        snprintf(out, INSTANCE_ID_MAX + 1, "%.*s-%s", ROOM, stated, suffix);
        return;
    }
    uint32_t hash = (uint32_t)hash_text(stated, 0);
    snprintf(out, INSTANCE_ID_MAX + 1, "%.*s%08" PRIx32 "-%s", ROOM - ID_HASH_LEN, stated, hash, suffix);
}

static void write_source(const struct source_instance *in, const char *host_name, char out[SOURCE_MAX + 1])
{
    snprintf(out, SOURCE_MAX + 1, "%.*s on %s", ORIGIN_MAX, in->origin, host_name);
    for (char *at = out; *at != '\0'; at++)
        if (*at < ' ' || *at > '~')
            *at = '?';
}

/* Copies the metadata. Consul's ServiceID would be the same on every host, so it stays only if heartbeats need it. */
static void select_meta(struct spec_parts *p, const struct instance_spec *d)
{
    bool has_ttl_check = false;
    for (size_t k = 0; k < d->n_checks; k++)
        has_ttl_check |= d->more->checks[k].type == CHECK_TTL;
    for (size_t k = 0; k < d->n_meta; k++)
        if (has_ttl_check || strcmp(d->more->meta[k].key, META_ID) != 0)
            p->meta[p->n_meta++] = d->more->meta[k];
}

static void set_target(struct spec_input *in, const struct spec_parts *p)
{
    if (p->address != NULL)
        in->address = p->address;
    if (strcmp(in->address, SOURCE_HOST_ADDRESS) == 0)
        in->address = p->host->outer[0] == '\0' || p->is_on_loopback ? p->host->address : p->host->outer;
    in->id = p->id;
    in->checks = p->checks;
    in->n_checks = p->n_checks;
    in->lease_ms = 0;
}

static void edit_registered(struct spec_input *in, const void *parts)
{
    const struct spec_parts *p = parts;
    set_target(in, p);
    in->source = p->source;
    in->holder = NULL; /* The lease client adds the agent's. */
    in->host_name = p->host->node;
    in->host_address = p->host_address;
    in->meta = p->meta;
    in->n_meta = p->n_meta;
    if (in->renew_timeout == NULL)
        in->renew_timeout = RENEW_TIMEOUT_DEFAULT;
}

static int derive_registered(const struct local_instance *i, const struct agent_host *host, struct arena *arena,
                             struct instance_spec **out, struct err *e)
{
    const struct instance_spec *d = i->stated.spec;
    struct spec_parts p = {.host = host,
                           .is_on_loopback = i->is_on_loopback,
                           .checks = arena_alloc(arena, (d->n_checks + 1U) * sizeof(*p.checks)),
                           .meta = arena_alloc(arena, d->n_meta * sizeof(*p.meta))};

    for (size_t k = 0; k < d->n_checks; k++) {
        const char *text = d->more->checks[k].text;
        if (local_runs_check(i, k)) {
            text = delegate(arena, &d->more->checks[k], i->commands[k], 0);
            if (has_check(&p, text)) /* The checks differ only in what their names leave out. */
                text = delegate(arena, &d->more->checks[k], i->commands[k], k + 1);
        }
        p.checks[p.n_checks++] = text;
    }
    if (i->stated.has_health)
        p.checks[p.n_checks++] = CHECK_OF_CONTAINER;

    write_id(d->id, host->suffix, p.id);
    write_source(&i->stated, host->name, p.source);
    CSTR_COPY_UNTIL(p.host_address, host->address, ",");
    select_meta(&p, d);
    return spec_edit(d, edit_registered, &p, out, e);
}

static void edit_probed(struct spec_input *in, const void *parts)
{
    set_target(in, parts);
    in->author = AUTHOR_ADMIN; /* The checks may probe loopback. */
}

static int derive_probed(const struct local_instance *i, const struct agent_host *host, struct arena *arena,
                         struct instance_spec **out, struct err *e)
{
    const struct instance_spec *d = i->stated.spec;
    struct spec_parts p = {.host = host,
                           .is_on_loopback = i->is_on_loopback,
                           .address = i->stated.check_address,
                           .checks = arena_alloc(arena, d->n_checks * sizeof(*p.checks))};
    for (size_t k = 0; k < d->n_checks; k++)
        if (local_runs_check(i, k))
            p.checks[p.n_checks++] = d->more->checks[k].text;
    if (p.n_checks == 0)
        return 0;
    snprintf(p.id, sizeof(p.id), "%016" PRIx64, spec_key(i->stated.service, d->id));
    return spec_edit(d, edit_probed, &p, out, e);
}

int local_derive(struct local_instance *i, const struct agent_host *host, struct err *e)
{
    static const struct agent_host stand_in = {
        .node = "localhost", .address = SOURCE_HOST_ADDRESS, .suffix = "00000000"};
    bool is_trial = host->address[0] == '\0';
    if (is_trial)
        host = &stand_in;

    struct instance_spec *registered = NULL;
    struct instance_spec *probed = NULL;
    struct arena arena = {0};
    int rc = derive_registered(i, host, &arena, &registered, e);
    if (rc == 0)
        rc = derive_probed(i, host, &arena, &probed, e);
    arena_fini(&arena);
    if (rc != 0 || is_trial) {
        spec_unref(registered);
        spec_unref(probed);
        return rc;
    }

    spec_unref(i->registered);
    spec_unref(i->probed);
    i->registered = registered;
    i->probed = probed;
    return 0;
}
