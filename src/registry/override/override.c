/* Writes override records and derives their effect on instances; see override.h. */
#include "registry/override/override.h"

#include <arpa/inet.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>

#include "registry/change.h"
#include "registry/emit.h"
#include "registry/health/protection.h"
#include "registry/names.h"
#include "registry/override/apply.h"
#include "registry/write/commit.h"
#include "registry/write/request.h"

#define RECORD_ADDRESS "192.0.2.0" /* A spec needs an address. This one is reserved by RFC 5737. */

/* ── hosts ── */

int override_host_parse(const char *text, struct override_host *out, struct err *e)
{
    struct address *a = &out->address;
    if (strchr(text, ',') != NULL)
        return err_set(e, ERR_BADARG, "invalid host \"%.64s\": give only one of its addresses", text);
    int rc = address_parse(text, a, e);
    if (rc == 0 && a->host != NULL && fnmatch("[0-9]*.[0-9]*.[0-9]*.*", text, 0) == 0 &&
        fnmatch("*.*.*.*.*", text, 0) != 0)
        return err_set(e, ERR_BADARG, "invalid address \"%.64s\": an IPv4 address consists of four numbers", text);
    if (rc == 0 && a->host != NULL)
        label_fold(text, out->text);
    else if (rc == 0)
        inet_ntop(a->has_v4 ? AF_INET : AF_INET6, a->has_v4 ? a->v4 : a->v6, out->text, sizeof(out->text));
    return rc;
}

/* Returns the addresses of an instance's host name, or NULL if there are none or they may belong to several hosts. */
static const struct host_addresses *resolved_host(const struct instance *i)
{
    const struct entry *e = entry_of((struct instance *)(uintptr_t)i);
    const struct host_addresses *a = registry_addresses(service_of(e)->registry, i);
    return a != NULL && a->n_v4 <= 1 && a->n_v6 <= 1 ? a : NULL;
}

bool override_host_has(const struct override_host *h, const struct instance *i)
{
    const struct instance_spec *d = i->spec;
    const struct host_addresses *a = resolved_host(i);
    const char *node = spec_local_node(d);
    char name[ADDRESS_TEXT_MAX];
    for (unsigned k = 0; a != NULL && host_addresses_text(a, k, name) != NULL; k++)
        if (strcmp(name, h->text) == 0)
            return true;
    return (h->address.has_v4 && d->has_v4 && memcmp(h->address.v4, d->v4, 4) == 0) ||
           (h->address.has_v6 && d->has_v6 && memcmp(h->address.v6, d->more->v6, 16) == 0) ||
           (d->has_host && strcmp(label_fold(d->more->host, name), h->text) == 0) ||
           (node != NULL && strcmp(label_fold(node, name), h->text) == 0);
}

/* ── reading records ── */

static const char *field(const struct instance_spec *record, const char *key)
{
    const char *value = record != NULL ? spec_meta(record, key) : NULL;
    return value != NULL ? value : "";
}

/* A target is a folded service name and either an instance ID or "", or else "" and a canonical host. */
static char *record_id(const char *service, const char *name, char out[INSTANCE_ID_MAX + 1])
{
    char text[FOLDED_MAX + ADDRESS_TEXT_MAX];
    snprintf(text, sizeof(text), "%s/%s", service, name);
    return instance_id_derive(text, out);
}

static struct instance_spec *find_record(const struct registry *r, const char *service, const char *name)
{
    char id[INSTANCE_ID_MAX + 1];
    const struct instance *i = registry_find(r, OVERRIDE_SERVICE, record_id(service, name, id));
    bool is_match = i != NULL && strcmp(field(i->spec, "service"), service) == 0 &&
                    strcmp(field(i->spec, service[0] != '\0' ? "id" : "host"), name) == 0;
    return is_match ? i->spec : NULL;
}

static const struct instance_spec *find_drain(const struct registry *r, const struct instance *i)
{
    char text[ADDRESS_TEXT_MAX], name[ADDRESS_TEXT_MAX];
    const struct host_addresses *a = resolved_host(i);
    const char *node = spec_local_node(i->spec);
    const struct instance_spec *found = node != NULL ? find_record(r, "", label_fold(node, name)) : NULL;
    for (char *rest = spec_address(i->spec, text); found == NULL && rest != NULL;)
        found = find_record(r, "", label_fold(strsep(&rest, ","), name));
    for (unsigned k = 0; found == NULL && a != NULL && host_addresses_text(a, k, name) != NULL; k++)
        found = find_record(r, "", name);
    return found;
}

const char *instance_drain_reason(const struct instance *i)
{
    const struct entry *e = entry_of((struct instance *)(uintptr_t)i);
    return i->is_host_drained ? field(find_drain(service_of(e)->registry, i), "reason") : NULL;
}

int override_number(const struct meta *item)
{
    bool is_weight = strcmp(item->key, "weight") == 0;
    unsigned long n = strtoul(item->value, NULL, 10);
    bool is_valid = is_weight ? n > 0 : strcmp(item->key, "priority") == 0 && item->value[0] != '\0';
    return is_valid && n <= UINT16_MAX ? (int)n : -1;
}

uint16_t instance_override(const struct instance *i, const char *key, uint16_t registered)
{
    const struct entry *e = entry_of((struct instance *)(uintptr_t)i);
    const struct instance_spec *record = find_record(service_of(e)->registry, i->service->folded, e->folded);
    int n = override_number(&(struct meta){key, field(record, key)});
    return n >= 0 ? (uint16_t)n : registered;
}

/* Returns the enum answer_mode with this name, or -1. */
static int parse_answer(const char *text)
{
    for (int mode = 0; answer_mode_names[mode] != NULL; mode++)
        if (strcasecmp(text, answer_mode_names[mode]) == 0)
            return mode;
    return -1;
}

enum answer_mode service_answer_mode(const struct service *s)
{
    const struct registry *r = ((const struct service_entry *)s)->registry;
    if (r->n_overrides == 0)
        return s->policy.answer;
    int mode = parse_answer(field(find_record(r, s->folded, ""), "answer"));
    if (mode < 0)
        return s->policy.answer;
    return (enum answer_mode)mode;
}

char *override_text(const struct instance_spec *record, char out[OVERRIDE_TEXT_MAX])
{
    out[0] = '\0';
    for (size_t k = 0, len = 0; k < record->n_meta && len < OVERRIDE_TEXT_MAX; k++)
        len += (size_t)snprintf(out + len, OVERRIDE_TEXT_MAX - len, "%s%s=%s", k > 0 ? " " : "",
                                record->more->meta[k].key, record->more->meta[k].value);
    return out;
}

uint32_t override_safe_s(const struct registry *r, const struct entry *e, uint64_t now_ms)
{
    struct override_host host;
    uint32_t max_s = 0;
    if (!e->pub.service->is_internal || override_host_parse(field(e->pub.spec, "host"), &host, NULL) != 0)
        return 0;
    LIST_FOR_EACH (const struct service_entry, s, &r->order, link) {
        uint32_t safe_s = s->pub.is_internal ? 0 : service_safe_s(s, now_ms);
        for (struct list *at = s->pub.ordered.next; safe_s > max_s && at != &s->pub.ordered; at = at->next)
            if (override_host_has(&host, CONTAINER_OF(at, struct instance, link)))
                max_s = safe_s;
    }
    return max_s;
}

/* ── writing records ── */

/* Overrides outlive instances, so a token may use only half of the records that the others leave. */
static bool has_used_share(const struct registry *r, const char *token)
{
    const struct service_entry *s = service_find(r, OVERRIDE_SERVICE);
    uint32_t max = OVERRIDES_MAX - OVERRIDES_RESERVED, n_others = 0;
    if (s == NULL || token == NULL || s->n_entries < max / 2)
        return false;
    LIST_FOR_EACH (const struct instance, i, &s->pub.ordered, link)
        n_others += spec_token(i->spec) == NULL || strcmp(spec_token(i->spec), token) != 0;
    return 2 * s->n_entries - n_others >= max;
}

#define RECORD_ITEMS 4 /* The target and the settings of an instance. */

/* A validated request. */
struct record_input {
    char service[FOLDED_MAX]; /* With `name`, the target as record_id takes it. */
    char name[ADDRESS_TEXT_MAX];
    struct meta meta[RECORD_ITEMS]; /* An item without a value keeps that of the earlier record. */
    size_t n_meta;
};

static void add_item(struct record_input *in, const char *key, const char *value)
{
    in->meta[in->n_meta++] = (struct meta){key, value};
}

static int read_host(const struct event *ev, struct record_input *in, struct err *x)
{
    const char *reason = ev->u.override.reason;
    struct override_host host;
    if (override_host_parse(ev->id, &host, x) != 0)
        return ERR_BADARG;
    if (reason != NULL && strlen(reason) > OVERRIDE_REASON_MAX)
        return err_set(x, ERR_BADARG, "the reason exceeds %d bytes", OVERRIDE_REASON_MAX);
    add_item(in, "host", strcpy(in->name, host.text));
    add_item(in, "reason", reason);
    return 0;
}

static int read_service(const struct registry *r, const struct event *ev, struct record_input *in, struct err *x)
{
    const struct override_request *q = &ev->u.override;
    if (service_name_check(ev->service, x) != 0)
        return ERR_BADARG;
    if (q->weight != NULL || q->priority != NULL)
        return err_set(x, ERR_BADARG, "invalid override: a weight or a priority needs an instance ID");
    bool has_setting = q->answer != NULL;
    if (q->is_off == has_setting)
        return err_set(x, ERR_BADARG, "invalid override: give either an answer mode or reset");
    add_item(in, "service", label_fold(ev->service, in->service));
    if (has_setting) {
        int mode = parse_answer(q->answer);
        if (mode < 0)
            return err_set(x, ERR_BADARG, "invalid answer \"%.32s\": expected auto, balanced, all or one", q->answer);
        add_item(in, "answer", answer_mode_names[mode]);
    }
    bool exists = !service_name_is_internal(in->service) && registry_service(r, in->service) != NULL;
    if (!exists && find_record(r, in->service, "") == NULL)
        return err_set(x, ERR_NOLEASE, "no service \"%s\"", ev->service);
    return 0;
}

static int read_instance(const struct registry *r, const struct event *ev, struct record_input *in, struct err *x)
{
    const struct override_request *q = &ev->u.override;
    if (service_name_check(ev->service, x) != 0 || instance_id_check(ev->id, x) != 0)
        return ERR_BADARG;
    if (q->answer != NULL)
        return err_set(x, ERR_BADARG, "invalid override: the answer mode is for a whole service; omit the instance ID");
    bool has_setting = q->weight != NULL || q->priority != NULL;
    if (q->is_off == has_setting)
        return err_set(x, ERR_BADARG, "invalid override: give a weight, a priority or both, or only reset");
    add_item(in, "service", label_fold(ev->service, in->service));
    add_item(in, "id", label_fold(ev->id, in->name));
    add_item(in, "weight", q->weight);
    add_item(in, "priority", q->priority);
    bool exists = !service_name_is_internal(in->service) && registry_find(r, in->service, ev->id) != NULL;
    if (!exists && find_record(r, in->service, in->name) == NULL)
        return err_set(x, ERR_NOLEASE, "no instance \"%s\" of service \"%s\"", ev->id, ev->service);
    return 0;
}

static int read_request(const struct registry *r, const struct event *ev, struct record_input *in, struct err *x)
{
    if (ev->service == NULL)
        return read_host(ev, in, x);
    if (ev->id == NULL)
        return read_service(r, ev, in, x);
    return read_instance(r, ev, in, x);
}

/* Builds the record with this ID from the request and the earlier record, which may be NULL. */
static int record_new(const struct event *ev, const struct record_input *request, const char *id,
                      const struct instance_spec *old, struct instance_spec **out, struct err *x)
{
    static const struct spec_limits limits = {.meta = RECORD_ITEMS, .meta_bytes = OVERRIDE_TEXT_MAX};
    struct meta meta[RECORD_ITEMS];
    struct spec_input in = {.id = id, .address = RECORD_ADDRESS, .port = "0", .meta = meta};
    char author[sizeof("remote:") + ACTOR_MAX] = "remote:";
    if (ev->actor != NULL && ev->service != NULL)
        in.author = strncat(author, ev->actor, strcspn(ev->actor, " "));
    in.weight = ev->u.override.weight; /* This makes spec_new validate the numbers. */
    in.priority = ev->u.override.priority;
    for (size_t k = 0; k < request->n_meta; k++) {
        struct meta item = request->meta[k];
        if (item.value == NULL && old != NULL)
            item.value = spec_meta(old, item.key);
        if (item.value != NULL)
            meta[in.n_meta++] = item;
    }
    return spec_new(&in, &limits, out, x);
}

static int write_record(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out, struct err *x)
{
    struct record_input in = {.n_meta = 0};
    int rc = read_request(r, ev, &in, x);
    if (rc != 0)
        return rc;
    char id[INSTANCE_ID_MAX + 1];
    record_id(in.service, in.name, id);
    struct instance_spec *old = find_record(r, in.service, in.name);
    if (old == NULL && registry_find(r, OVERRIDE_SERVICE, id) != NULL)
        return err_set(x, ERR_BADARG, "the record %s of " OVERRIDE_SERVICE " belongs to another override", id);

    struct event write = {.request = ev->request, .service = OVERRIDE_SERVICE, .id = id, .actor = ev->actor};
    if (ev->u.override.is_off) {
        write.type = EVENT_DEREGISTER;
        return request_submit(r, &write, OP_DEREGISTER, entry_lookup(r, OVERRIDE_SERVICE, id, 0), now_ms, out);
    }
    write.type = EVENT_REGISTER;
    write.u.reg.base = old;
    rc = record_new(ev, &in, id, old, &write.u.reg.spec, x);
    if (rc != 0)
        return rc;
    const char *token = spec_token(write.u.reg.spec);
    if (old == NULL && has_used_share(r, token))
        rc = err_set(x, ERR_LIMIT, "token \"%s\" has used its share of the overrides; reset obsolete ones", token);
    else
        rc = register_event(r, &write, now_ms, out);
    spec_unref(write.u.reg.spec);
    return rc;
}

int override_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct err x = {0};
    int rc = effects_reserve(out, 1, 1) != 0 ? ERR_NOMEM : write_record(r, ev, now_ms, out, &x);
    if (rc != 0 && rc != ERR_NOMEM)
        reply_err(r, out, ev->request, &x);
    return rc == ERR_NOMEM ? rc : 0;
}

int override_entry(struct registry *r, const struct instance_spec *record, struct entry **out, struct err *x)
{
    const struct service_entry *s = service_find(r, OVERRIDE_SERVICE);
    const char *service = field(record, "service");
    bool is_host = service[0] == '\0';
    unsigned max = OVERRIDES_MAX - (is_host ? 0 : OVERRIDES_RESERVED);
    char id[INSTANCE_ID_MAX + 1];
    /* A restore sends records as registrations. */
    if (strcmp(record->id, record_id(service, field(record, is_host ? "host" : "id"), id)) != 0 ||
        record->lease_ms != 0 || record->n_checks > 0 || record->has_host || spec_is_imported(record))
        return err_set(x, ERR_BADARG,
                       "the service " OVERRIDE_SERVICE " is reserved; use `rollcall set` or `drain --host`");
    if (s != NULL && (*out = entry_find(s, record->id)) != NULL)
        return 0;
    if (s != NULL && s->n_entries >= max)
        return err_set(x, ERR_LIMIT, "the limit of %u overrides is reached; reset those that are obsolete", max);
    return entry_create_unlimited(r, OVERRIDE_SERVICE, record->id, out);
}

/* ── applying records ── */

static void mark_target(struct registry *r, const struct instance_spec *record)
{
    struct entry *e = entry_lookup(r, field(record, "service"), field(record, "id"), 0);
    if (e != NULL)
        e->is_override_dirty = service_of(e)->is_override_dirty = r->is_override_dirty = true;
    struct service_entry *s = service_find(r, field(record, "service"));
    if (s != NULL && field(record, "id")[0] == '\0') {
        s->is_answer_dirty = true;
        r->is_override_dirty = true;
    }
    if (field(record, "host")[0] == '\0')
        return;
    /* One host is compared directly. After several changes, every instance needs a lookup. */
    r->n_dirty_hosts += override_host_parse(field(record, "host"), &r->dirty_host, NULL) == 0 ? 1 : 2;
    r->is_override_dirty = true;
}

void override_spec_changed(struct registry *r, struct entry *e, const struct instance_spec *before)
{
    struct instance *i = &e->pub;
    if (i->service->is_internal && (before == NULL || i->spec == NULL || !spec_equal(before, i->spec))) {
        r->n_overrides += (uint32_t)(before == NULL) - (uint32_t)(i->spec == NULL);
        if (before != NULL && (i->spec == NULL || strcmp(field(before, "host"), field(i->spec, "host")) != 0))
            mark_target(r, before);
        mark_target(r, i->spec);
    } else if (!i->service->is_internal && i->spec != NULL) {
        i->has_override = r->n_overrides > 0 && find_record(r, i->service->folded, e->folded) != NULL;
        i->is_host_drained = r->n_overrides > 0 && find_drain(r, i) != NULL;
    }
}

int override_refresh(struct registry *r, struct entry *e, const char *actor, uint64_t now_ms, struct effects *out)
{
    enum instance_state old = e->pub.state;
    bool was_drained = e->pub.is_host_drained;
    if (effects_reserve(out, 2, 0) != 0)
        return ERR_NOMEM;
    override_spec_changed(r, e, NULL);
    if (was_drained != e->pub.is_host_drained)
        entry_set_state(r, e, instance_stored_state(&e->pub));
    else if (!e->is_override_dirty)
        return 0;
    struct effect *at = change_add_local(r, out, e, e->is_override_dirty ? CHANGE_REPLACED : CHANGE_STATE, old);
    at->u.change.actor = actor;
    at->u.change.is_quiet = r->has_gap;
    e->is_override_dirty = false;
    protection_update(r, service_of(e), false, now_ms, out);
    return 0;
}

static int report_answer(struct registry *r, struct service_entry *s, struct effects *out)
{
    if (effects_reserve(out, 1, 0) != 0)
        return ERR_NOMEM;
    if (service_exists(&s->pub))
        service_changed(r, s, CHANGE_POLICY, out);
    s->is_answer_dirty = false;
    return 0;
}

int overrides_apply(struct registry *r, const char *actor, uint64_t now_ms, struct effects *out)
{
    if (!r->is_override_dirty)
        return 0;
    LIST_FOR_EACH (struct service_entry, s, &r->order, link) {
        if (s->is_answer_dirty && report_answer(r, s, out) != 0)
            return ERR_NOMEM;
        if (s->pub.is_internal || (r->n_dirty_hosts == 0 && !s->is_override_dirty))
            continue;
        LIST_FOR_EACH (struct instance, i, &s->pub.ordered, link) {
            bool is_hit = r->n_dirty_hosts == 1 ? override_host_has(&r->dirty_host, i) : r->n_dirty_hosts > 1;
            if ((is_hit || entry_of(i)->is_override_dirty) && override_refresh(r, entry_of(i), actor, now_ms, out) != 0)
                return ERR_NOMEM;
        }
        s->is_override_dirty = false;
    }
    r->is_override_dirty = false;
    r->n_dirty_hosts = 0;
    return 0;
}
