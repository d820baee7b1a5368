/* Decides which host gets a name or an address that several hosts claim. Each lookup compares the claims again, so
 * there is no cached decision that could go stale. */
#include "model/registry/host_name.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/change.h"
#include "model/registry/private.h"

#define INVITED   "host-" /* The prefix of an invitation's tokens; see setup/cluster/tokens.sh. */
#define AHEAD_MAX 8       /* No claim waits behind this many, which keeps lookups short. */
#define FLOOD_MAX 64      /* The nodes may disagree on a name for which one token has this many competing claims. */

/* The keyed hash stands for the text, as in lease/hosts.c. */
#define FOR_EACH_CLAIM(part, r, key, text)                                                                             \
    MAP_FOR_EACH_HASH (struct claim_part, part, &(r)->hosts.claimed[key], node, text_hash(r, text))

static uint64_t text_hash(const struct registry *r, const char *text)
{
    return hash_text(text, r->key);
}

/* ── invitations ── */

static char *token_stem(const char *token, char out[AUTHOR_SIZE])
{
    cstr_copy_until(out, AUTHOR_SIZE, token, ascii_has_prefix(token, INVITED) ? "." : "");
    return out;
}

/* Formats the token of the invitation for the first label of a name. */
static char *invitation_for(const char *name, char out[AUTHOR_SIZE])
{
    cstr_from_bytes(stpcpy(out, INVITED), name, MIN(strcspn(name, "."), AUTHOR_SIZE - sizeof(INVITED)));
    return label_fold(out, out);
}

/* Tries the token and its numbered successors. A revoked token stays in the store, so the numbers have no gaps. */
static bool has_valid_token(const struct registry *r, const char *stem, const char *role)
{
    char name[2 * AUTHOR_SIZE];
    strcpy(stpcpy(name, stem), role);
    for (unsigned next = 2;; next++) {
        const struct stored_token *token = registry_token(r, name);
        if (token == NULL || !token->is_revoked)
            return token != NULL;
        snprintf(name, sizeof(name), "%s%s.%u", stem, role, next);
    }
}

static bool is_reserved(const struct registry *r, const char *name, const char *token)
{
    char invited[AUTHOR_SIZE];
    if (strcmp(invitation_for(name, invited), token) == 0)
        return false;
    return has_valid_token(r, invited, "") || has_valid_token(r, invited, ".node");
}

bool registry_name_is_reserved(const struct registry *r, const char *name, const struct instance_spec *d)
{
    char token[AUTHOR_SIZE];
    const char *author = d != NULL ? spec_token(d) : NULL;
    return is_reserved(r, name, token_stem(cstr_or_empty(author), token));
}

/* ── deciding ── */

/* Sets the claim's address in its canonical form. Returns false if the text is invalid. */
static bool read_address(const char *text, struct host_claim *c)
{
    struct override_host address;
    if (override_host_parse(text, &address, NULL) != 0)
        return false;
    cstr_put(c->parts[CLAIM_ADDRESS].text, address.text, NODE_NAME_MAX);
    return true;
}

/* Describes the host that an instance states. Returns false unless that amounts to a claim. */
static bool read_claim(const struct instance_spec *d, struct host_claim *c)
{
    char invited[AUTHOR_SIZE], own_address[ADDRESS_TEXT_MAX];
    const char *name = attribute_text(d, ATTRIBUTE_HOST_NAME);
    if (name == NULL || host_is_loopback(name))
        return false;
    *c = (struct host_claim){.rank = attribute_number(d, ATTRIBUTE_HOST_RANK)};
    token_stem(cstr_or_empty(spec_token(d)), c->token);
    label_fold(name, c->parts[CLAIM_NAME].text);
    c->parts[CLAIM_NAME].is_proven = strcmp(invitation_for(name, invited), c->token) == 0;

    const char *stated = attribute_text(d, ATTRIBUTE_HOST_ADDRESS);
    const char *address = stated != NULL ? stated : spec_target(d, NULL, own_address);
    if (!read_address(address, c) || !spec_has_keeper(d))
        return false;
    CSTR_COPY(c->source, spec_keeper_host(d));
    c->parts[CLAIM_ADDRESS].is_proven = strcmp(c->source, c->parts[CLAIM_ADDRESS].text) == 0;
    return stated != NULL && address_is_ip(stated);
}

/* Returns 0 for two claims of one host, which may have connected from different addresses. */
static int compare_hosts(const struct host_claim *a, const struct host_claim *b)
{
    int order = strcmp(a->token, b->token);
    for (enum claim_key key = 0; key < N_CLAIM_KEYS && order == 0; key++)
        order = strcmp(a->parts[key].text, b->parts[key].text);
    return order;
}

static bool precedes(const struct host_claim *a, const struct host_claim *b, enum claim_key key)
{
    if (b == NULL)
        return true;
    if (a->parts[key].is_proven != b->parts[key].is_proven)
        return a->parts[key].is_proven;
    return a->rank != b->rank ? a->rank < b->rank : compare_hosts(a, b) < 0;
}

/* Returns whether the claim has the name or address of a server, and comes from another host. */
static bool poses_as_server(const struct registry *r, const struct host_claim *c)
{
    const char *name = c->parts[CLAIM_NAME].text;
    if (host_is_loopback(c->source)) /* All servers are on its host. */
        return false;
    if (r->nodes == NULL)
        return r->node != NULL && label_equal(name, r->node);
    for (const struct node_info *node = r->nodes->self; node != NULL; node = node->next) {
        bool is_claimed = label_equal(name, node->name) || strcmp(c->parts[CLAIM_ADDRESS].text, node->host) == 0;
        bool is_source = strcmp(c->source, node->name) == 0 || strcmp(c->source, node->host) == 0;
        if (node->is_listed && is_claimed && !is_source)
            return true;
    }
    return false;
}

/* Returns the claim that holds a name or an address, or NULL. A dead host yields only to proof, or to its own token. */
static const struct host_claim *find_holder(const struct registry *r, enum claim_key key, const char *text)
{
    const struct host_claim *first = NULL, *successor = NULL;
    FOR_EACH_CLAIM (part, r, key, text)
        if (part->claim->n_instances > 0 && precedes(part->claim, first, key) && !poses_as_server(r, part->claim))
            first = part->claim;
    if (first == NULL || first->n_alive > 0)
        return first;
    FOR_EACH_CLAIM (part, r, key, text) {
        const struct host_claim *c = part->claim;
        if (!part->is_proven && strcmp(c->token, first->token) != 0)
            continue;
        if (c->n_alive > 0 && precedes(c, successor, key) && !poses_as_server(r, c))
            successor = c;
    }
    return successor != NULL ? successor : first;
}

static bool is_taken(const struct registry *r, const struct host_claim *c, enum claim_key key)
{
    if (key == CLAIM_NAME && is_reserved(r, c->parts[key].text, c->token))
        return true;
    const struct host_claim *holder = find_holder(r, key, c->parts[key].text);
    return holder != NULL && compare_hosts(holder, c) != 0;
}

const struct host_claim *registry_named_host(const struct registry *r, enum claim_key key, const char *text)
{
    const struct host_claim *c = find_holder(r, key, text);
    if (c == NULL || is_taken(r, c, CLAIM_NAME) || is_taken(r, c, CLAIM_ADDRESS))
        return NULL;
    return c;
}

static bool lacks_name(const struct registry *r, const struct host_claim *c)
{
    return poses_as_server(r, c) || is_taken(r, c, CLAIM_NAME);
}

const char *registry_host_name(const struct registry *r, const struct instance_spec *d)
{
    const char *name = attribute_text(d, ATTRIBUTE_HOST_NAME);
    if (name == NULL || host_is_loopback(name))
        return NULL;
    struct host_claim c;
    read_claim(d, &c);
    return lacks_name(r, &c) ? NULL : name;
}

const char *registry_name_holder(const struct registry *r, const char *name, const char *address, const char *source)
{
    struct host_claim c = {.rank = 0};
    bool could_claim = node_name_is_valid(name) && !host_is_loopback(name) && !host_is_loopback(address);
    if (!could_claim || !read_address(address, &c))
        return NULL;

    label_fold(name, c.parts[CLAIM_NAME].text);
    CSTR_COPY(c.source, source);
    const struct host_claim *holder = find_holder(r, CLAIM_NAME, c.parts[CLAIM_NAME].text);
    if (holder == NULL)
        return r->nodes == NULL && poses_as_server(r, &c) ? "the server" : NULL;
    if (holder->n_alive == 0)
        return NULL;

    bool is_same_machine = holder == r->hosts.own_files.claim && host_is_loopback(source);
    bool is_same_address = strcmp(holder->parts[CLAIM_ADDRESS].text, c.parts[CLAIM_ADDRESS].text) == 0;
    /* Machines behind NAT also share a source, but it is the address of neither. */
    bool is_source_own = holder->parts[CLAIM_ADDRESS].is_proven || strcmp(source, c.parts[CLAIM_ADDRESS].text) == 0;
    bool is_second_agent = is_source_own && strcmp(holder->source, source) == 0;
    if (is_same_machine || is_same_address || is_second_agent)
        return NULL;
    return holder->parts[CLAIM_ADDRESS].text;
}

bool registry_admit_claim(const struct registry *r, const struct instance_spec *d, bool is_address_used, uint32_t *rank)
{
    struct host_claim c;
    unsigned n_ahead = 0;
    *rank = 0;
    if (!read_claim(d, &c))
        return true;

    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++) {
        FOR_EACH_CLAIM (part, r, key, c.parts[key].text) {
            if (compare_hosts(part->claim, &c) == 0) {
                *rank = part->claim->rank;
                return true;
            }
            *rank = MAX(*rank, part->claim->rank + 1);
            if (part->is_proven || !c.parts[key].is_proven)
                n_ahead++;
        }
    }

    bool is_trusted = c.parts[CLAIM_ADDRESS].is_proven || !keeper_host_is_remote(c.source);
    return n_ahead < AHEAD_MAX && (is_trusted || !is_address_used);
}

/* ── records ── */

static void review(struct registry *r, enum claim_key key, const char *text)
{
    FOR_EACH_CLAIM (part, r, key, text)
        list_move(&r->hosts.changed_claims, &part->claim->changed);
}

void registry_review_name(struct registry *r, const char *folded)
{
    review(r, CLAIM_NAME, folded);
}

void host_claims_review_token(struct registry *r, const char *token)
{
    char stem[AUTHOR_SIZE];
    MAP_FOR_EACH_HASH (struct host_claim, c, &r->hosts.by_invitation, node, text_hash(r, token_stem(token, stem)))
        list_move(&r->hosts.changed_claims, &c->changed);
}

/* Simultaneous registrations evade AHEAD_MAX, and so does one host with many source addresses. */
static bool is_flooded_by_token(const struct registry *r, const struct host_claim *c)
{
    unsigned n_own = 0;
    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++)
        FOR_EACH_CLAIM (part, r, key, c->parts[key].text)
            if (strcmp(part->claim->token, c->token) == 0)
                n_own++;
    return n_own >= FLOOD_MAX;
}

/* Returns the record of a claim, which is created if necessary, or NULL in a flood. */
static struct host_claim *claim_get(struct registry *r, const struct host_claim *stated)
{
    char invited[AUTHOR_SIZE];
    const char *name = stated->parts[CLAIM_NAME].text;
    FOR_EACH_CLAIM (part, r, CLAIM_NAME, name) {
        struct host_claim *c = part->claim;
        if (compare_hosts(c, stated) == 0 && c->rank == stated->rank && strcmp(c->source, stated->source) == 0)
            return c;
    }

    if (is_flooded_by_token(r, stated))
        return NULL;

    struct host_claim *c = xmalloc(sizeof(*c));
    *c = *stated;
    list_init(&c->changed);
    map_insert(&r->hosts.by_invitation, &c->node, text_hash(r, invitation_for(name, invited)));
    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++) {
        c->parts[key].claim = c;
        map_insert(&r->hosts.claimed[key], &c->parts[key].node, text_hash(r, c->parts[key].text));
    }
    return c;
}

/* Adds an instance to its claim, or with a `change` of -1 takes it out. */
static void count_instance(struct registry *r, const struct kept_instance *kept, int change)
{
    struct host_claim *c = kept->claim;
    if (c == NULL)
        return;
    bool was_alive = c->n_alive > 0;
    c->n_instances += (uint32_t)change;
    if (kept->is_alive)
        c->n_alive += (uint32_t)change;
    if (was_alive && c->n_alive > 0)
        return;
    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++)
        review(r, key, c->parts[key].text);
}

void host_claim_update(struct registry *r, const struct instance *i)
{
    if (i->kept == NULL)
        return;
    const struct kept_instance old = *i->kept;
    struct host_claim stated;
    i->kept->claim = i->spec != NULL && read_claim(i->spec, &stated) ? claim_get(r, &stated) : NULL;
    /* A drained instance can outlast its host by a day, and is never marked as silent. */
    i->kept->is_alive = i->is_silent ? instance_state_is_healthy(i->verdict.state) : i->verdict.state != STATE_DRAINING;
    count_instance(r, i->kept, 1);
    count_instance(r, &old, -1);
}

void registry_name_own_host(struct registry *r, const char *name, const char *addresses)
{
    struct host_claim stated = {.source = "localhost", .parts = {{.is_proven = true}, {.is_proven = true}}};
    char first[ADDRESS_TEXT_MAX];
    const struct kept_instance old = r->hosts.own_files;
    r->hosts.own_files = (struct kept_instance){.is_alive = true};
    CSTR_COPY_UNTIL(first, addresses, ",");
    bool has_address = address_is_ip(first) && !host_is_loopback(first) && read_address(first, &stated);
    if (has_address && name != NULL && node_name_check(name, NULL) == 0) {
        label_fold(name, stated.parts[CLAIM_NAME].text);
        r->hosts.own_files.claim = claim_get(r, &stated);
    }
    count_instance(r, &r->hosts.own_files, 1);
    count_instance(r, &old, -1);
}

const struct host_claim *registry_next_claim(const struct registry *r, const struct host_claim *after)
{
    struct map_node *next = map_each(&r->hosts.by_invitation, after != NULL ? &after->node : NULL);
    return map_entry(next, offsetof(struct host_claim, node));
}

const struct host_claim *registry_changed_claim(const struct registry *r)
{
    return list_entry(&r->hosts.changed_claims, r->hosts.changed_claims.next, offsetof(struct host_claim, changed));
}

/* Reports the services of the instances that state a name. */
static void touch_claimants(struct registry *r, const char *name)
{
    struct registry_cursor walk;
    registry_walk(r, NULL, &walk);
    registry_walk_host(&walk, name);
    while (registry_walk_service(&walk) != NULL)
        for (struct instance *i; (i = registry_walk_instance(&walk)) != NULL;)
            if (label_equal(cstr_or_empty(attribute_text(i->spec, ATTRIBUTE_HOST_NAME)), name))
                service_touch(r, i->service, true);
    registry_walk_end(&walk);
}

void registry_pop_changed_claim(struct registry *r)
{
    struct host_claim *c = CONTAINER_OF(r->hosts.changed_claims.next, struct host_claim, changed);
    list_remove(&c->changed);
    bool had_name = c->had_name;
    c->had_name = c->n_instances > 0 && !lacks_name(r, c);
    if (c->had_name != had_name)
        touch_claimants(r, c->parts[CLAIM_NAME].text);
    if (c->n_instances > 0)
        return;
    map_remove(&r->hosts.by_invitation, &c->node);
    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++)
        map_remove(&r->hosts.claimed[key], &c->parts[key].node);
    free(c);
}

void host_claims_fini(struct registry *r)
{
    map_free_entries(&r->hosts.by_invitation, offsetof(struct host_claim, node));
    for (enum claim_key key = 0; key < N_CLAIM_KEYS; key++)
        map_fini(&r->hosts.claimed[key]);
}
