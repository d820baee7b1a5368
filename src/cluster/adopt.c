/* Instances that nobody keeps (rule 7): their owner has no node key any more.
 *
 * The happy path: each live node looks through them in rounds of ROUND_MS and takes those for which it comes first by
 * rendezvous hashing over the live nodes; in a further round also those for which it comes next, so that whoever fails
 * to is not waited for. As long as that one goes on taking others it is: two that write the same instances are slower
 * than one. Taking is told to the registry (NEWS_ORPHANED), which puts the instance with this node as owner; the
 * compare lets one of them win. Only some are on their way at a time, so that other writes do not wait behind them.
 *
 * What can go wrong: etcd was restored from a backup, and lacks what was registered since. Its owner takes it anew,
 * likewise. What is not there after two sessions is gone. */
#include "cluster/private.h"

#include <string.h>

#include "base/hash.h"

#define ROUND_MS  1000
#define FULL_MS   4000 /* etcd had no space: so long nothing is taken over, which would be refused */
#define AHEAD     1000 /* ops on their way at most */
#define SLICE     5000 /* keys looked at in a turn */
#define DRAW_MS   20   /* between two that are taken from a live node */
#define DRAW_LOOK 100  /* keys, for one that was imported */

static uint64_t weight(const struct node *n, const char *path, size_t len)
{
    return hash_bytes(path, len, hash_bytes(n->name, strlen(n->name), 0)); /* the same on all nodes */
}

/* Live nodes that come before this one are left their time, and more of it while they are taking. */
static bool is_our_turn(const struct cluster *c, const struct node *owner, const char *path)
{
    size_t len = strlen(path);
    uint64_t own = weight(c->self, path, len), before = 0, since_ms = owner->gone_ms;
    LIST_FOR_EACH (const struct node, n, &c->nodes, link) {
        if (n->mod == 0 || n == c->self || weight(n, path, len) <= own)
            continue;
        before++;
        since_ms = n->took_ms > since_ms ? n->took_ms : since_ms;
    }
    return c->now_ms >= since_ms + before * ROUND_MS;
}

static bool is_for_us(const struct cluster *c, const struct node *owner, const struct key *k)
{
    if (write_find(c, k->path) != NULL)
        return false;
    if (k->is_lost && owner != c->self && c->now_ms < c->lost_ms)
        return false; /* its owner may be about to put its own key again */
    return owner == c->self ? k->is_lost : is_our_turn(c, owner, k->path);
}

/* By rendezvous hashing over the live nodes but `owner`. */
static bool is_first(const struct cluster *c, const struct node *owner, const char *path)
{
    size_t len = strlen(path);
    uint64_t own = weight(c->self, path, len);
    LIST_FOR_EACH (const struct node, n, &c->nodes, link)
        if (n->mod != 0 && n != owner && n != c->self && weight(n, path, len) > own)
            return false;
    return true;
}

/* Renewals even the shares out (nodes.c), but nobody renews what the leader registers for keys of others. So the other
 * nodes take some of it, one at a time: each is a write. */
static void draw(struct cluster *c, struct node *n)
{
    if (!node_has_too_many(c, n) || !is_due(c, c->draw_ms))
        return;
    c->draw_ms = due_in(c, ROUND_MS);
    for (uint64_t left = n->n_keys < DRAW_LOOK ? n->n_keys : DRAW_LOOK; left > 0; left--) {
        struct key *k = CONTAINER_OF(n->keys.next, struct key, link);
        list_remove(&k->link);
        list_push(&n->keys, &k->link);
        if (k->is_imported && write_find(c, k->path) == NULL && is_first(c, n, k->path)) {
            (void)!news_orphaned(c, k->path); /* without memory another one comes */
            c->draw_ms = due_in(c, DRAW_MS);
            return;
        }
    }
}

/* Goes on with the present round; returns how many were taken. */
static size_t look_through(struct cluster *c, struct node *n, size_t max)
{
    size_t taken = 0;
    for (size_t looked = 0; n->left > 0 && n->n_keys > 0 && looked < SLICE && taken < max; looked++) {
        struct key *k = CONTAINER_OF(n->keys.next, struct key, link);
        if (is_for_us(c, n, k)) {
            if (news_orphaned(c, k->path) != 0)
                return max; /* no memory: later */
            taken++;
        }
        list_remove(&k->link);
        list_push(&n->keys, &k->link);
        n->left--;
    }
    if (n->left > 0)
        cluster_wake(c);
    return taken;
}

/* Others have had the time to put what the restored etcd lacked. */
static void forget_lost(struct cluster *c)
{
    static const struct store_record gone = {.reason = CHANGE_DEREGISTERED};
    int rc = 0;
    for (struct map_node *m = map_each(&c->keys, NULL), *next; m != NULL && rc == 0; m = next) {
        struct key *k = CONTAINER_OF(m, struct key, node);
        next = map_each(&c->keys, m);
        if (!k->is_lost || k->owner == c->self || k->owner->mod == 0)
            continue;
        rc = news_copied(c, k->path, &gone, c->received, 0);
        if (rc == 0)
            key_free(c, k);
    }
    c->forget_ms = due_in(c, c->options.session_ms);
}

void adopt_begin(struct cluster *c)
{
    if (!copy_is_followed(c) || !view_is_fresh(c) || session_fence(c) == 0)
        return;
    if (c->n_lost > 0 && is_due(c, c->forget_ms))
        forget_lost(c);
    if (c->full_ms != 0 && !is_due(c, c->full_ms + FULL_MS))
        return;
    size_t room = c->writes.len < AHEAD ? AHEAD - c->writes.len : 0;
    LIST_FOR_EACH (struct node, n, &c->nodes, link) {
        bool has_orphans = n == c->self ? c->n_lost > 0 : n->mod == 0;
        if (n != c->self && n->mod != 0)
            draw(c, n);
        if (!has_orphans || n->n_keys == 0)
            continue;
        if (n->left == 0 && is_due(c, n->round_ms)) {
            n->left = n->n_keys;
            n->round_ms = due_in(c, ROUND_MS);
        }
        room -= room > 0 ? look_through(c, n, room) : 0;
    }
}
