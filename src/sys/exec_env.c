/* The environment of a program, made before the fork, because a child of a threaded process may not allocate.
 *
 * The happy path: every variable is appended to one buffer, NUL-terminated; then the pointers are laid out in front of
 * a copy of it. What can go wrong: memory; and names: a key of the metadata that is not a plain word makes no
 * variable. */
#include "sys/exec_env.h"

#include <arpa/inet.h>
#include <ctype.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/buf.h"
#include "notify/text.h"

#define WORD "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_"

struct env {
    struct buf text; /* "A=1\0B=2\0" */
    size_t n;
};

/* NAME=value; `suffix` is the part of the name that was given by somebody: upper case, '-' as '_'. */
static void put(struct env *e, const char *name, const char *suffix, const char *value)
{
    buf_puts(&e->text, name);
    for (const char *c = suffix; *c != '\0'; c++)
        buf_putc(&e->text, *c == '-' ? '_' : (char)toupper((unsigned char)*c));
    buf_printf(&e->text, "=%s", value);
    buf_putc(&e->text, '\0');
    e->n++;
}

static void put_number(struct env *e, const char *name, const char *suffix, uint64_t number)
{
    char text[24];
    snprintf(text, sizeof(text), "%" PRIu64, number);
    put(e, name, suffix, text);
}

static void put_addresses(struct env *e, const struct probe_job *job)
{
    const struct description *d = job->desc;
    const struct host_addresses *host = job->resolved;
    char text[ADDRESS_TEXT_MAX];
    put(e, "ROLLCALL_ADDRESS", "", description_target(d, host, text));
    if (d->has_v4 || (host != NULL && host->n_v4 > 0))
        put(e, "ROLLCALL_ADDRESS_V4", "", inet_ntop(AF_INET, d->has_v4 ? d->v4 : host->v4[0], text, sizeof(text)));
    if (d->has_v6 || (host != NULL && host->n_v6 > 0))
        put(e, "ROLLCALL_ADDRESS_V6", "",
            inet_ntop(AF_INET6, d->has_v6 ? d->more->v6 : host->v6[0], text, sizeof(text)));
    if (d->has_host)
        put(e, "ROLLCALL_HOST", "", d->more->host);
}

static void put_instance(struct env *e, const struct probe_job *job)
{
    const struct description *d = job->desc;
    put_addresses(e, job);
    put_number(e, "ROLLCALL_PORT", "", d->port);
    for (uint16_t i = 0; i < d->n_ports; i++)
        put_number(e, "ROLLCALL_PORT_", d->more->ports[i].name, d->more->ports[i].number);
    buf_puts(&e->text, "ROLLCALL_TAGS=");
    for (uint16_t i = 0; i < d->n_tags; i++)
        buf_printf(&e->text, "%s%s", i > 0 ? "," : "", d->more->tags[i]);
    buf_putc(&e->text, '\0');
    e->n++;
    for (uint16_t i = 0; i < d->n_meta; i++)
        if (d->more->meta[i].key[0] != '\0' && d->more->meta[i].key[strspn(d->more->meta[i].key, WORD)] == '\0')
            put(e, "ROLLCALL_META_", d->more->meta[i].key, d->more->meta[i].value);
}

static char **lay_out(const struct env *e)
{
    char **out = malloc((e->n + 1) * sizeof(*out) + e->text.len);
    if (out == NULL)
        return NULL;
    char *at = memcpy(out + e->n + 1, e->text.data, e->text.len);
    for (size_t i = 0; i < e->n; i++) {
        out[i] = at;
        at += strlen(at) + 1;
    }
    out[e->n] = NULL;
    return out;
}

static void begin(struct env *e)
{
    *e = (struct env){.n = 0};
    buf_init(&e->text, 0);
    put(e, "PATH", "", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
    put(e, "LANG", "", "C.UTF-8");
}

static char **end(struct env *e)
{
    char **out = e->text.failed ? NULL : lay_out(e);
    buf_fini(&e->text);
    return out;
}

char **program_env_of_probe(const struct probe_job *job)
{
    struct env e;
    begin(&e);
    put(&e, "ROLLCALL_SERVICE", "", job->service);
    put(&e, "ROLLCALL_ID", "", job->id);
    put_instance(&e, job);
    return end(&e);
}

char **program_env_of_message(const struct notify_message *m)
{
    struct env e;
    char id[NOTIFY_ID_LEN + 1], summary[NOTIFY_SUMMARY_MAX];
    struct buf text;
    buf_init(&text, 0);
    notify_text(m, NOTIFY_LISTED, &text);
    begin(&e);
    put(&e, "ROLLCALL_NOTIFIER", "", m->notifier);
    put(&e, "ROLLCALL_MESSAGE", "", notify_message_id(m, id));
    put(&e, "ROLLCALL_SEVERITY", "", notice_severity_name(m->severity));
    put(&e, "ROLLCALL_SUMMARY", "", notify_summary(m, summary));
    put(&e, "ROLLCALL_TEXT", "", buf_cstr(&text));
    e.text.failed |= text.failed;
    buf_fini(&text);
    if (m->n_notices > 0) {
        const struct notice *n = &m->notices[0];
        uint64_t lasted_ms;
        put(&e, "ROLLCALL_EVENT", "", notice_kind_name(n->kind));
        put(&e, "ROLLCALL_SERVICE", "", n->service != NULL ? n->service : "");
        put(&e, "ROLLCALL_ID", "", n->subject != NULL ? n->subject : "");
        put(&e, "ROLLCALL_WHY", "", n->why);
        if (notice_lasted(n, &lasted_ms))
            put_number(&e, "ROLLCALL_LASTED_MS", "", lasted_ms);
    }
    return end(&e);
}
