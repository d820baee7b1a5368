#include "api/render/host_keys.h"

#include <stdio.h>
#include <string.h>

#include "base/text/cstr.h"
#include "control/alerts/host_reports.h"

/* ── the instances of a key ── */

/* Returns whether `key` selects an instance that the client may read, and that the drains of `others` would miss. A
 * node of the previous release misses those that only have their agent at a drained address. */
static bool selects_more(const struct render_context *context, const char *key, const struct host_keys *others)
{
    struct override_host host;
    if (override_host_parse(key, &host, NULL) != 0)
        return false;
    bool has_agent = nodes_find_outdated(context->nodes) == NULL;

    size_t n;
    struct instance *const *candidates = registry_host_candidates(context->registry, override_host_name(&host), &n);
    for (size_t k = 0; k < n; k++) {
        const struct instance *i = candidates[k];
        bool is_selected = override_host_has(&host, i) && access_allows(context->client, RIGHT_READ, i->service->name);
        if (is_selected && !host_keys_cover(others, i, has_agent))
            return true;
    }
    return false;
}

bool host_key_is_in_use(const struct render_context *context, const char *key)
{
    static const struct host_keys none = {.n = 0};
    return selects_more(context, key, &none);
}

void host_keys_limit_walk(const struct host_keys *keys, struct registry_cursor *walk)
{
    struct override_host only;
    if (keys->n == 1 && override_host_parse(keys->items[0], &only, NULL) == 0)
        registry_walk_host(walk, override_host_name(&only));
}

/* ── agents ── */

/* Returns `text` in the canonical spelling, which is in `buffer`, or "" if it cannot be a key. */
static const char *canonical(const char *text, struct override_host *buffer)
{
    return override_host_parse(text, buffer, NULL) == 0 ? buffer->text : "";
}

static void add_canonical(struct host_keys *keys, const char *text)
{
    struct override_host host;
    if (override_host_parse(text, &host, NULL) == 0)
        host_keys_add(keys, host.text);
}

static const char *keeper_of(const struct listed_host *agent, char out[ADDRESS_TEXT_MAX])
{
    struct override_host from;
    override_format_own_host(agent->from.token, canonical(agent->from.host, &from), out);
    return out;
}

static const struct node_info *find_node(const struct render_context *context, const char *name)
{
    for (const struct node_info *n = context->nodes != NULL ? context->nodes->self : NULL; n != NULL; n = n->next)
        if (n->is_listed && label_equal(n->name, name))
            return n;
    return NULL;
}

/* A server that listens only on loopback gives its agent that address, but its service files another one. */
static void add_interfaces(const struct render_context *context, const struct listed_host *agent, struct host_keys *out)
{
    if (!host_is_loopback(agent->report.address) || !host_is_loopback(agent->from.host))
        return;
    char text[REPORTED_ADDRESSES_MAX + 1];
    CSTR_COPY(text, cstr_or_empty(agent->report.addresses));
    for (char *rest = text; rest != NULL;) {
        const char *address = strsep(&rest, ",");
        bool matters = registry_host_drain(context->registry, address) != NULL || host_key_is_in_use(context, address);
        if (address_is_ip(address) && matters)
            add_canonical(out, address);
    }
}

void host_keys_add_agent(const struct render_context *context, const struct listed_host *agent, struct host_keys *out)
{
    char keeper[ADDRESS_TEXT_MAX];
    add_canonical(out, agent->report.address);
    if (find_node(context, agent->from.host) != NULL)
        add_canonical(out, agent->from.host);
    add_canonical(out, agent->report.name);
    add_canonical(out, keeper_of(agent, keeper));
    add_interfaces(context, agent, out);
}

/* ── the search ── */

struct host_search {
    const struct render_context *context;
    struct override_host wanted;
    bool is_by_name;
    struct host_keys candidates; /* every key that may stand for the host, with its address first */
    struct found_host *out;
};

static bool is_wanted_agent(const struct host_search *s, const struct listed_host *agent, const char *address)
{
    if (!s->is_by_name)
        return strcmp(address, s->wanted.text) == 0;
    bool is_on_node = label_equal(agent->from.host, s->wanted.text) && find_node(s->context, s->wanted.text) != NULL;
    return is_on_node || label_equal(agent->report.name, s->wanted.text);
}

/* The listing of an instance names its host anyway. */
static bool may_see(const struct render_context *context, const struct listed_host *agent, const char *address)
{
    bool is_own = strcmp(agent->from.token, access_name(context->client)) == 0;
    return is_own || access_allows(context->client, RIGHT_READ, NULL) || host_key_is_in_use(context, address);
}

/* Returns true if the search has failed. */
static bool consider_agent(void *arg, const struct listed_host *agent)
{
    struct host_search *s = arg;
    struct override_host buffer;
    const char *address = canonical(agent->report.address, &buffer);
    if (address[0] == '\0' || !is_wanted_agent(s, agent, address) || !may_see(s->context, agent, address))
        return false;

    s->out->is_known = true;
    bool is_ambiguous = s->candidates.n > 0 && strcmp(s->candidates.items[0], address) != 0;
    if (is_ambiguous)
        snprintf(s->out->obstacle, sizeof(s->out->obstacle),
                 "both %.46s and %.46s are named %.63s; give one of these addresses", s->candidates.items[0], address,
                 s->wanted.text);
    else
        host_keys_add_agent(s->context, agent, &s->candidates);
    return is_ambiguous;
}

/* Returns the only node at the address, or NULL. Several can share a host. */
static const struct node_info *find_sole_node_at(const struct render_context *context, const char *address)
{
    const struct node_info *found = NULL;
    for (const struct node_info *n = context->nodes != NULL ? context->nodes->self : NULL; n != NULL; n = n->next) {
        if (!n->is_listed || strcmp(n->host, address) != 0)
            continue;
        if (found != NULL)
            return NULL;
        found = n;
    }
    return found;
}

static void consider_nodes(struct host_search *s)
{
    const char *wanted = s->wanted.text;
    const struct node_info *node =
        s->is_by_name ? find_node(s->context, wanted) : find_sole_node_at(s->context, wanted);
    if (node == NULL)
        return;
    s->out->is_known = true;
    if (find_sole_node_at(s->context, node->host) == node)
        add_canonical(&s->candidates, node->host);
    add_canonical(&s->candidates, node->name);
}

struct keeper_search {
    const char *keeper, *address;
};

static bool shares_keeper(void *arg, const struct listed_host *agent)
{
    const struct keeper_search *s = arg;
    struct override_host buffer;
    char keeper[ADDRESS_TEXT_MAX];
    bool is_elsewhere = strcmp(canonical(agent->report.address, &buffer), s->address) != 0;
    return is_elsewhere && strcmp(keeper_of(agent, keeper), s->keeper) == 0;
}

/* Returns whether an agent at another address has this TOKEN@HOST too, as behind NAT. */
static bool is_shared_keeper(const struct host_search *s, const char *key)
{
    struct keeper_search search = {.keeper = key, .address = s->candidates.items[0]};
    const char *token_end = strrchr(key, '@');
    return token_end != NULL && host_reports_search(s->context->host_reports, token_end + 1, shares_keeper, &search);
}

/* Returns whether the drain of the host needs a key beside those that it has. */
static bool needs_key(const struct host_search *s, const char *key)
{
    if (address_is_ip(key) && !s->is_by_name) /* Another address belongs to the host's name, but not to this one. */
        return false;
    /* A node's local instances can register later at any address. */
    bool is_wanted_node = strcmp(key, s->wanted.text) == 0 && find_node(s->context, key) != NULL;
    return is_wanted_node || selects_more(s->context, key, &s->out->keys);
}

static void choose_keys_to_drain(struct host_search *s)
{
    struct found_host *out = s->out;
    const char *address = s->candidates.items[0];
    host_keys_add(&out->keys, address);

    for (size_t k = 1; k < s->candidates.n; k++) {
        const char *key = s->candidates.items[k];
        if (needs_key(s, key) && !is_shared_keeper(s, key))
            host_keys_add(&out->keys, key);
    }

    const char *outdated = nodes_find_outdated(s->context->nodes);
    for (size_t k = 1; outdated != NULL && k < s->candidates.n; k++)
        if (is_shared_keeper(s, s->candidates.items[k]) && selects_more(s->context, address, &out->keys))
            snprintf(out->obstacle, sizeof(out->obstacle),
                     "another host also connects as %.64s, so the node %.32s would keep serving the instances at other "
                     "addresses; drain them by their IDs, and add --force",
                     s->candidates.items[k], outdated);
}

/* A shared TOKEN@HOST would bring in the other host's instances, so it counts only if its drain has to end. */
static void choose_keys_to_release(struct host_search *s)
{
    for (size_t k = 0; k < s->candidates.n; k++) {
        const char *key = s->candidates.items[k];
        if (k == 0 || !is_shared_keeper(s, key) || registry_host_drain(s->context->registry, key) != NULL)
            host_keys_add(&s->out->keys, key);
    }
}

int host_keys_find(const struct render_context *context, const char *text, enum host_purpose purpose,
                   struct found_host *out, struct err *e)
{
    struct host_search s = {.context = context, .out = out};
    *out = (struct found_host){.is_known = false};
    int rc = override_host_parse(text, &s.wanted, e);
    if (rc != 0)
        return rc;

    s.is_by_name = !s.wanted.address.has_v4 && !s.wanted.address.has_v6;
    bool has_token = s.wanted.prefix_len > 0;
    if (!has_token && context->host_reports != NULL)
        (void)host_reports_search(context->host_reports, s.wanted.text, consider_agent, &s);
    if (out->obstacle[0] != '\0')
        return 0;
    if (!has_token)
        consider_nodes(&s);
    host_keys_add(&s.candidates, s.wanted.text);
    out->is_known |= host_key_is_in_use(context, s.wanted.text);

    if (purpose == HOST_TO_RELEASE)
        choose_keys_to_release(&s);
    else
        choose_keys_to_drain(&s);
    return 0;
}
