/* REGISTER adds an instance, replaces its spec, or renews its lease if the spec is unchanged.
 *
 * register_event finds or creates the service and the entry, and submits an operation. register_start validates it
 * against the current state and sends the write. put_apply installs the spec after the commit.
 *
 * A registration is rejected if a zone file reserves the name, HOLD blocks the ID, or a limit is exceeded. */
#include "registry/private.h"

#include <inttypes.h>
#include <string.h>

#include "base/duration.h"

/* ── validation ── */

static int check_lease(const struct registry_options *o, uint32_t lease_ms, struct err *e)
{
    char min[DURATION_TEXT_MAX], max[DURATION_TEXT_MAX], requested[DURATION_TEXT_MAX];
    if (lease_ms == 0 ? o->allow_permanent : lease_ms >= o->lease_min_ms && lease_ms <= o->lease_max_ms)
        return 0;
    duration_format(o->lease_min_ms, min);
    duration_format(o->lease_max_ms, max);
    if (lease_ms == 0)
        return err_set(e, ERR_BADARG,
                       "TTL 0: permanent instances are not allowed (allow_permanent); use a TTL from %s to %s", min,
                       max);
    return err_set(e, ERR_BADARG, "invalid TTL %s: expected %s to %s", duration_format(lease_ms, requested), min, max);
}

/* Only the etcd importer may set META_ETCD_KEY, which makes the instance's lifetime depend on that key. Other clients
 * may only repeat an imported registration unchanged. */
static int check_import_key(const struct registry *r, const struct event *ev, struct err *e)
{
    const struct instance_spec *spec = ev->u.reg.spec;
    if (ev->u.reg.is_imported || !spec_is_imported(spec))
        return 0;
    const struct instance *existing = registry_find(r, ev->service, spec->id);
    if (existing != NULL && spec_equal(existing->spec, spec))
        return 0;
    return err_set(e, ERR_BADARG,
                   "metadata \"%s\" is reserved for instances created by [etcd] import; edit the etcd key instead, or "
                   "omit this metadata",
                   META_ETCD_KEY);
}

/* Rejects a host name in one of this server's own domains, because resolving it could lead back to the instance. */
static int check_host(const struct registry *r, const struct instance_spec *spec, struct err *x)
{
    struct dns_name name;
    if (!spec->has_host || dns_name_parse(spec->more->host, &name, NULL) != 0)
        return 0;
    dns_name_fold_exact(&name);
    for (size_t i = 0; i < r->options.n_domains; i++) {
        struct dns_name domain = r->options.domains[i];
        dns_name_fold_exact(&domain);
        if (dns_name_is_under(&name, &domain))
            return err_set(x, ERR_BADARG,
                           "invalid address \"%.128s\": the name is in this server's own domain; use an IP address or "
                           "an external host name",
                           spec->more->host);
    }
    return 0;
}

int check_name_conflicts(const struct registry *r, const struct entry *e, const struct instance_spec *spec,
                         struct err *x)
{
    const char *service = e->pub.service->name, *id = spec->id;
    if (!service_name_is_in_dns(service))
        return check_host(r, spec, x);
    if (is_reserved(r, service, NULL))
        return err_set(x, ERR_BADARG,
                       "service \"%s\" conflicts with a static name in the zone or the domain of another cluster; "
                       "choose another name",
                       service);
    if (is_reserved(r, service, id))
        return err_set(x, ERR_BADARG, "id \"%s\" conflicts with the static name %s.%s in the zone; choose another id",
                       id, id, service);
    return check_host(r, spec, x);
}

/* ── preserving check state across re-registration ── */

static struct instance_spec *owner_for(const struct entry *e, struct instance_spec *spec)
{
    return spec->n_checks > 0 ? spec : service_of(e)->check_owner;
}

/* Returns the index of the entry's check that check `k` of `owner` continues, or -1. Checks are matched by CheckID if
 * both have one. Otherwise the first check with the same text matches. */
static int previous_check(const struct entry *e, const struct instance_spec *owner, size_t k)
{
    char a[CHECK_ID_SIZE], b[CHECK_ID_SIZE];
    const char *id = spec_check_id(owner, k, a), *text = owner->more->checks[k].text;
    size_t first = 0;
    while (first < k && strcmp(owner->more->checks[first].text, text) != 0)
        first++;
    for (uint16_t i = 0; i < instance_n_checks(&e->pub); i++) {
        const char *old_id = id != NULL ? spec_check_id(e->pub.checks->owner, i, b) : NULL;
        if (old_id != NULL ? strcmp(old_id, id) == 0 : first == k && strcmp(e->pub.checks->specs[i].text, text) == 0)
            return i;
    }
    return -1;
}

/* Computes the state with which check `k` of `owner` starts. Returns the check that still owns out->output, or NULL. */
static struct check_state *inherit_check(const struct entry *e, const struct instance_spec *owner, size_t k,
                                         uint64_t now_ms, struct check_state *out)
{
    const struct check_spec *spec = &owner->more->checks[k];
    enum check_status result = check_status_parse(spec_check_meta(owner, META_RESULT, k));
    int i = previous_check(e, owner, k);
    check_begin(out, spec, now_ms);
    if (result != CHECK_NONE)
        *out = (struct check_state){.status = result, .is_external = true, .since_ms = now_ms, .expiry_ms = UINT64_MAX};
    if (out->is_external || i < 0 || e->pub.checks->states[i].is_external)
        return NULL;
    uint64_t expiry_ms = out->expiry_ms;
    *out = e->pub.checks->states[i];
    if (strcmp(e->pub.checks->specs[i].text, spec->text) != 0)
        out->expiry_ms = expiry_ms;
    return &e->pub.checks->states[i];
}

/* Returns the state that the entry would have if `spec` were installed now. */
static enum instance_state state_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms)
{
    const struct instance_spec *owner = owner_for(e, spec);
    enum instance_state state = STATE_PASSING, own = instance_own_state(&e->pub);
    if (e->pub.is_draining)
        return STATE_DRAINING;
    for (size_t i = 0; owner != NULL && i < owner->n_checks; i++) {
        struct check_state c;
        if (owner->more->checks[i].has_tag)
            continue;
        (void)inherit_check(e, owner, i, now_ms, &c);
        enum instance_state one = check_health(&c);
        if (e->pub.owner != NULL && !c.is_external) /* Another node runs the check, so it has no local state. */
            one = own <= STATE_CRITICAL && spec_same_checks(e->pub.spec, spec) ? own : STATE_STARTING;
        if (one == STATE_STARTING)
            return STATE_STARTING;
        state = one > state ? one : state;
    }
    return owner != NULL && entry_is_suppressed(e, now_ms) ? STATE_HELD : state;
}

/* Lists the check tags that the entry would have if `spec` were installed now. Returns `out`. */
static char *check_tags_with(const struct entry *e, struct instance_spec *spec, uint64_t now_ms,
                             char out[CHECK_TAGS_SIZE])
{
    const struct instance_spec *owner = owner_for(e, spec);
    /* Another node runs the checks, so they have no local state. */
    if (e->pub.owner != NULL && spec_same_checks(e->pub.spec, spec))
        return spec_check_tags(e->pub.spec, out);
    out[0] = '\0';
    for (size_t i = 0; owner != NULL && i < owner->n_checks; i++) {
        struct check_state c;
        if (!owner->more->checks[i].has_tag)
            continue;
        (void)inherit_check(e, owner, i, now_ms, &c);
        if (c.status == CHECK_PASSING)
            check_tags_add(out, spec, &owner->more->checks[i]);
    }
    return out;
}

/* Returns whether the endpoint and checks are unchanged, so that the results of running probes remain valid. */
static bool is_same_target(const struct entry *e, const struct instance_spec *spec, const struct instance_spec *owner)
{
    const struct instance_spec *old = e->pub.spec;
    size_t n = owner->n_checks;
    if (old == NULL || n != instance_n_checks(&e->pub) || !spec_same_endpoint(old, spec) ||
        !spec_same_author(old, spec))
        return false;
    for (size_t i = 0; i < n; i++)
        if (strcmp(e->pub.checks->specs[i].text, owner->more->checks[i].text) != 0)
            return false;
    return true;
}

void entry_append(struct registry *r, struct entry *e, uint64_t now_ms)
{
    e->pub.registered_ms = now_ms;
    e->pub.order = ++r->last_order;
    list_push(&e->pub.service->ordered, &e->pub.link);
}

static void begin_checks(const struct entry *e, struct instance_checks *checks, uint64_t now_ms)
{
    for (size_t i = 0; i < checks->n; i++) {
        struct check_state *previous = inherit_check(e, checks->owner, i, now_ms, &checks->states[i]);
        if (previous != NULL)
            previous->output = NULL; /* The new state now owns the string. */
    }
}

/* Counts the service towards the share of the instance's token. It stays uncounted if memory is short. */
static void charge_service(struct registry *r, struct service_entry *s, const struct instance_spec *spec)
{
    if (s->share == NULL && !s->pub.is_internal && spec_token(spec) != NULL)
        s->share = fair_get(&r->shares, spec_token(spec), "");
}

void entry_install(struct registry *r, struct entry *e, struct instance_spec *spec, struct instance_checks *checks,
                   uint64_t now_ms)
{
    struct instance_spec *owner = owner_for(e, spec);
    if (owner != NULL) {
        bool is_same = is_same_target(e, spec, owner);
        checks_attach(checks, owner, is_same ? e->pub.checks->epoch : ++r->next_epoch);
        begin_checks(e, checks, now_ms);
        checks_replace(e, checks);
    } else if (renew_timeout_ms(spec) > 0) {
        checks_replace(e, checks); /* It holds no checks, but the state of the timeout. */
    } else {
        checks_clear(e->pub.checks);
        checks_free(checks);
    }
    charge_service(r, service_of(e), spec);
    r->dead_spec = e->pub.spec;
    e->pub.spec = spec_ref(spec);
    (void)overdue_restart(e, now_ms);
    resolved_spec_changed(r, e, r->dead_spec);
    override_spec_changed(r, e, r->dead_spec);
}

/* ── request handling ── */

/* A token may create half of the services that the others leave, so that it cannot lock them out. */
static int add_service(struct registry *r, const char *name, const struct instance_spec *spec,
                       struct service_entry **out, struct err *x)
{
    uint32_t max = r->options.max_services;
    if (r->services.len >= max)
        return err_set(x, ERR_LIMIT, "cannot add a service: the limit of %u services is reached", max);
    int rc = service_create(r, name, out);
    if (rc != 0)
        return rc;
    charge_service(r, *out, spec);
    if ((*out)->share == NULL || (*out)->share->refs - 1 <= max - r->services.len)
        return 0;
    service_discard_if_unused(r, *out);
    return err_set(x, ERR_LIMIT, "cannot add a service: token \"%s\" has used its share of [registry] max_services",
                   spec_token(spec));
}

int entry_find_or_create(struct registry *r, const char *service, const struct instance_spec *spec, struct entry **out,
                         struct err *x)
{
    if (service_name_is_internal(service))
        return override_entry(r, spec, out, x);
    struct service_entry *s = service_find(r, service);
    int rc = s == NULL ? add_service(r, service, spec, &s, x) : 0;
    if (rc != 0 || (*out = entry_find(s, spec->id)) != NULL)
        return rc;
    if (s->n_entries >= r->options.max_instances)
        rc = err_set(x, ERR_LIMIT, "service \"%s\" has reached the limit of %u instances", s->pub.name,
                     r->options.max_instances);
    else
        rc = entry_create(r, s, spec->id, out);
    if (rc != 0)
        service_discard_if_unused(r, s);
    return rc;
}

static int reject(struct registry *r, const struct event *ev, const struct err *x, struct effects *out)
{
    int rc = effects_reserve(out, 1, 1);
    if (rc == 0)
        reply_err(r, out, ev->request, x);
    return rc;
}

static int submit(struct registry *r, struct entry *e, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct op *op;
    int rc = op_new(OP_REGISTER, e, ev, &op);
    if (rc != 0)
        return rc;
    op->spec = spec_ref(ev->u.reg.spec);
    op->base = ev->u.reg.base != NULL ? spec_ref(ev->u.reg.base) : NULL;
    op->no_takeover = ev->u.reg.no_takeover;
    if (ev->u.reg.session != 0)
        rc = binding_new(r, ev->u.reg.session, &op->binding);
    if (rc == 0)
        rc = op_submit(r, op, now_ms, out);
    if (rc != 0)
        op_free(r, op);
    return rc;
}

void registry_set_verifier(struct registry *r, registry_verify_fn *fn, void *arg)
{
    r->verify = fn;
    r->verify_arg = arg;
}

/* An identical registration is a renewal, which must still succeed after the configuration has changed. */
static int verify_checks(struct registry *r, const struct event *ev, struct err *x)
{
    if (r->verify == NULL || ev->u.reg.spec->n_checks == 0)
        return 0;
    const struct instance *old = registry_find(r, ev->service, ev->u.reg.spec->id);
    return old != NULL && spec_equal(old->spec, ev->u.reg.spec) ? 0 : r->verify(r->verify_arg, ev, x);
}

int register_event(struct registry *r, const struct event *ev, uint64_t now_ms, struct effects *out)
{
    struct err x = {0};
    struct entry *e;
    int rc = service_name_check(ev->service, &x);
    if (rc == 0 && !service_name_is_internal(ev->service))
        rc = check_lease(&r->options, ev->u.reg.spec->lease_ms, &x);
    if (rc == 0)
        rc = check_import_key(r, ev, &x);
    if (rc == 0)
        rc = verify_checks(r, ev, &x);
    if (rc == 0)
        rc = entry_find_or_create(r, ev->service, ev->u.reg.spec, &e, &x);
    if (rc == ERR_NOMEM)
        return rc;
    if (rc != 0)
        return reject(r, ev, &x, out);
    rc = submit(r, e, ev, now_ms, out);
    if (rc != 0)
        entry_discard_if_unused(r, e);
    return rc;
}

/* ── start and apply ── */

static void reply_registered(struct registry *r, const struct op *op, uint64_t now_ms, struct effects *out)
{
    struct effect *at = reply_ok(r, out, op->request);
    at->u.reply.safe_s = override_safe_s(r, op->entry, now_ms);
    at->u.reply.spec = op->entry->pub.spec;
    at->u.reply.lease_ms = op->entry->pub.spec->lease_ms;
}

static void renew_same(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    bool is_shortened = !e->is_static && binding_is_closed(op->binding);
    if (!e->is_static)
        entry_bind(r, e, &op->binding);
    lease_renew(r, e, is_shortened, now_ms, out);
    r->counts.renews++;
    reply_registered(r, op, now_ms, out);
    op_free(r, op);
}

/* Allocating check state now means that the commit cannot fail. */
int put_prepare(struct registry *r, struct op *op, uint64_t now_ms)
{
    struct entry *e = op->entry;
    struct instance_spec *tagged;
    char tags[CHECK_TAGS_SIZE];
    int rc = spec_with_check_tags(op->spec, check_tags_with(e, op->spec, now_ms, tags), &tagged);
    if (rc != 0)
        return rc;
    spec_unref(op->spec);
    op->spec = tagged;
    rc = checks_alloc(op->spec, &op->checks);
    if (rc != 0)
        return rc;
    op->state = op->cause == OP_ADOPT ? instance_own_state(&e->pub) : state_with(e, op->spec, now_ms);
    op->is_draining = e->pub.is_draining;
    return 0;
}

static int start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    int rc = put_prepare(r, op, now_ms);
    if (rc == 0)
        op_persist(r, op, STORE_PUT, out);
    return rc;
}

int put_rewrite(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    bool has_spec = op->spec != NULL;
    if (!has_spec)
        op->spec = spec_ref(op->entry->pub.spec);
    int rc = start(r, op, now_ms, out);
    if (rc != 0 && !has_spec) {
        spec_unref(op->spec);
        op->spec = NULL;
    }
    return rc;
}

void put_release(struct registry *r, struct op *op)
{
    checks_free(op->checks);
    op->checks = NULL;
}

static bool texts_differ(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) != 0;
}

/* Different ServiceIDs, such as Web_1 and web-1, can map to the same instance ID, and each node has its own ServiceIDs.
 * Only a remote client's instance, or one without a recorded node, is recognized at another node by its endpoint. */
static bool is_other_instance(const struct entry *e, const struct instance_spec *spec)
{
    const struct instance_spec *old = e->pub.spec;
    if (old == NULL || texts_differ(spec_meta(old, META_ID), spec_meta(spec, META_ID)))
        return old != NULL;
    const char *node = attribute_text(old, ATTRIBUTE_NODE);
    if (spec_same_endpoint(old, spec) && (node == NULL || attribute_count(old, ATTRIBUTE_CLIENT) > 0))
        return false;
    return node != NULL ? texts_differ(node, attribute_text(spec, ATTRIBUTE_NODE)) : e->pub.owner != NULL;
}

/* Hosts that import the same service file would otherwise replace each other's instances. */
static bool is_on_other_host(const struct entry *e, const struct instance_spec *spec)
{
    return entry_is_registered(e) && e->pub.owner != NULL && !e->pub.owner->is_down && spec_is_bound(e->pub.spec) &&
           spec_is_bound(spec) && !spec_same_endpoint(e->pub.spec, spec) &&
           texts_differ(e->pub.owner->name, attribute_text(spec, ATTRIBUTE_NODE));
}

int register_start(struct registry *r, struct op *op, uint64_t now_ms, struct effects *out)
{
    struct entry *e = op->entry;
    struct err x = {0};
    int rc = 0;
    if (e->is_static && !e->is_static_dirty && !r->is_changing_static &&
        spec_equal_except_lease(e->pub.spec, op->spec)) {
        renew_same(r, op, now_ms, out); /* The client need not know that a file also defines the instance. */
        return 0;
    }
    if (static_reject_write(r, op, out)) {
        op_free(r, op);
        return 0;
    }
    if (op->base != NULL && !(entry_is_registered(e) && spec_equal(e->pub.spec, op->base)))
        rc = err_set(&x, ERR_NOLEASE, "instance \"%s\" was changed by another request; try again", op->spec->id);
    else if (op->no_takeover && op->base == NULL && is_other_instance(e, op->spec))
        rc = err_set(&x, ERR_MOVED, "id \"%s\" is already used by a different instance", op->spec->id);
    else if (is_on_other_host(e, op->spec))
        rc = err_set(&x, ERR_BADARG, "id \"%s\" is in use on node %s; omit the id, or deregister that instance first",
                     op->spec->id, e->pub.owner->name);
    else if (!entry_is_registered(e) && e->pub.deadline_ms > now_ms)
        rc = err_set(&x, ERR_UNAVAILABLE, "id \"%s\" is blocked from re-registering for %" PRIu64 "s more",
                     op->spec->id, (e->pub.deadline_ms - now_ms + 999) / 1000);
    /* An identical stored registration is a renewal. A static instance whose file was removed needs a write. */
    else if (entry_is_registered(e) && !e->is_static && e->pub.state != STATE_LOST &&
             spec_equal(e->pub.spec, op->spec)) {
        renew_same(r, op, now_ms, out);
        return 0;
    } else {
        rc = check_name_conflicts(r, e, op->spec, &x);
    }
    if (rc == 0)
        return start(r, op, now_ms, out);
    reply_err(r, out, op->request, &x);
    op_free(r, op);
    return 0;
}

static void put_failed(struct registry *r, const struct op *op, struct effects *out)
{
    reply_error(r, out, op->request, ERR_UNAVAILABLE,
                "cannot write the registration to the store; nothing has changed, try again");
}

void put_apply(struct registry *r, struct op *op, const struct store_update *update, uint64_t now_ms,
               struct effects *out)
{
    struct entry *e = op->entry;
    if (update->kind != UPDATE_DONE) {
        put_failed(r, op, out);
        return;
    }
    struct instance_spec *old_spec = e->pub.spec;
    enum instance_state old_state = e->pub.state;
    enum change_kind kind = change_kind_between(old_spec, op->spec);
    entry_install(r, e, op->spec, op->checks, now_ms);
    op->checks = NULL;
    if (old_spec == NULL)
        entry_append(r, e, now_ms);
    e->pub.deadline_ms = lease_end(r, e, binding_is_closed(op->binding), now_ms);
    if (op->cause == OP_REGISTER)
        entry_bind(r, e, &op->binding);
    else if (binding_is_closed(e->binding))
        entry_unbind(r, e); /* As in lease_renew, a closed session must not shorten the new lease. */
    e->retry_ms = 0;
    e->is_unsaved = false;
    e->is_static = op->cause == OP_ADD_STATIC; /* All other registrations are in the store. */
    entry_set_state(r, e, op->state);
    revision_advance(r, update->revision);
    change_add(r, out, e, kind, old_state)->u.change.old_spec = old_spec;
    protection_update(r, service_of(e), false, now_ms, out);
    r->counts.registers += op->cause == OP_REGISTER;
    r->counts.renews += op->cause == OP_RENEW;
    r->counts.state_changes += kind == CHANGE_STATE && op->state != old_state;
    reply_registered(r, op, now_ms, out);
}
