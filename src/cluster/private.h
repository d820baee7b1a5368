/* What the files of cluster/ share and nobody else sees.
 *
 * A turn: cluster_begin lets every part do what is due, and poll tells the registry. From these two all requests to
 * etcd are sent; its answers only change what they find, and wake the owner, so that there is another turn.
 *
 *     session.c    a lease of etcd's and the node key on it. The revision at which we last wrote that is the fence
 *     mirror.c     all keys below our prefix at one revision, then a watch from the next one on
 *     events.c     what each change of a key means
 *     keys.c       the revision and the owner of each instance in etcd
 *     writes.c     ops are gathered into transactions that compare the fence, and decided by their events
 *     updates.c    what the registry is told, in order, and up to which revision it knows all
 *     freshness.c  as of when that is complete (freshness), and who waits for it (STORE_SYNC)
 *     nodes.c      who is there, and who is asked (STORE_PASS)
 *     adopt.c      instances whose owner is gone
 *     leader.c     what only one node may do
 *     epoch.c      public revisions
 *     audit.c      whether what we know is what etcd has
 *     members.c    how etcd's members are
 *     kv.c         what is kept beside the registry
 *
 * The life of an op, `struct write`. Until it ends it is found by its path:
 *
 *     gathered ──► in a batch ──► done         its event came with those of the batch
 *        ▲             │
 *        └── fenced ───┤                       the node key was written again, and the batch was not seen before
 *                      └───────► undecided     after WRITE_MS; failed if it is not on its way then
 *
 * A change of the same instance by somebody else ends it anywhere without a word: it overtakes the op. */
#ifndef CLUSTER_PRIVATE_H
#define CLUSTER_PRIVATE_H

#include "base/buf.h"
#include "base/list.h"
#include "base/log.h"
#include "base/map.h"
#include "base/rng.h"
#include "cluster/cluster.h"
#include "cluster/record.h"
#include "registry/registry.h"

#define WRITE_MS 4000 /* from submit: then a write has failed, or is undecided. Less than clients wait: 5 s */
#define CALL_MS  2000 /* of most calls to etcd: less than a client waits */
#define KEY_MAX  384  /* of any key of ours */
#define LOOKS    8    /* linearizable reads on their way */

/* When a call that failed is made again: later each time, and not with the others. */
struct retry {
    uint64_t at_ms;
    uint32_t wait_ms;
};

/* Another node, or this one. Never freed before the cluster: the registry and its ops point to the owner. */
struct node {
    struct owner owner; /* first */
    struct map_node by_name;
    struct list link; /* in cluster->nodes */
    struct list keys; /* of its instances */
    uint64_t n_keys;
    char *address, *token;   /* owned; of its key, NULL while there is none */
    int64_t mod;             /* revision of its key; 0: there is none, so it is dead */
    uint32_t copy;           /* number of the last copy that had the key */
    uint64_t gone_ms;        /* when that was seen */
    uint64_t took_ms;        /* when it last took over an instance of a node that was gone */
    uint64_t round_ms, left; /* adopt.c: the next look at its instances, and how many are left of this one */
    char name[];
};

/* A key below instances/. */
struct key {
    struct map_node node; /* in cluster->keys, by path */
    struct list link;     /* in owner->keys, cluster->held, or alone */
    struct node *owner;   /* NULL: it is no instance, but a held id or a wrong value */
    int64_t mod;          /* revision of its last change */
    uint64_t until_ms;    /* of a held id, wall clock */
    uint32_t copy;        /* number of the last copy that had it */
    bool is_former;       /* this node's name owns it, but it was told before the node key was ours */
    bool is_imported;     /* as another node has written it: nobody renews it, and no connection is tied to it */
    bool is_lost;         /* the etcd that replaced the former one does not have it */
    uint8_t place;        /* in that revision, as the registry was told; a copy does not say it */
    char path[];
};

/* One piece of news. */
struct item {
    struct list link;
    struct cluster *cluster; /* of a question to another node */
    char *text;              /* owned: names, or what that node said; NULL: none */
    char *why;               /* owned, of the record */
    int64_t revision;        /* of the event that it tells of; 0: none */
    uint64_t deadline_ms;    /* of a write or a sync */
    struct store_news news;
    struct store_record record; /* with a reference to its description */
};

struct write {
    struct item item;         /* first */
    struct map_node node;     /* in cluster->writes, by path, while it is on its way */
    struct batch *batch;      /* NULL: gathered, or refused */
    uint64_t base;            /* as the registry knows it */
    int64_t compared;         /* what etcd was told of it */
    struct node *owner;       /* NULL: none */
    uint64_t until_ms;        /* of a held id */
    uint8_t reason;           /* of a delete */
    const char *path, *value; /* value NULL: the key goes */
    size_t key_len, value_len;
    char key[]; /* its end is the path; then the value */
};

/* A transaction on its way. */
struct batch {
    struct cluster *cluster;
    struct list link; /* in cluster->batches until it is decided, then in cluster->unanswered */
    struct list writes;
    uint64_t number;
    int64_t fence;
    uint8_t reason;
    bool is_decided, is_answered; /* freed when both */
};

/* What the key `last` says: who wrote last, and which epoch that node knew. */
struct last {
    const char *node;
    uint64_t incarnation;
    uint64_t batch;  /* its number; 0: not one of ours */
    uint64_t reason; /* enum change_kind, of the instances that went */
    uint64_t epoch;  /* offset; 0: it does not say */
};

/* A linearizable read of `last`. */
struct look {
    struct cluster *cluster;
    bool is_used, is_answered;
    uint32_t copy; /* number of copies when it was sent: of another etcd it means nothing */
    uint64_t sent_ms, answered_ms;
    int64_t received, last; /* as they were when it was sent */
    int64_t revision;       /* the registry's last change then */
    struct list syncs;      /* items */
};

struct epoch {
    uint64_t cluster, offset;
};

struct etcd_session {
    int64_t lease;               /* 0: none */
    int64_t key;                 /* revision of the node key as last heard of; 0: there is none */
    int64_t heard;               /* revision of its last event */
    int64_t fence;               /* the same as the events have it; 0: not ours */
    bool is_taken;               /* the key is ours, as far as is known */
    bool was_taken, has_failed;  /* ever */
    bool is_asking, is_renewing; /* calls on their way */
    uint64_t renew_ms;
    struct retry retry;
};

struct resync {
    bool is_wanted; /* what is known is not what etcd has, or nothing is */
    bool is_asking, is_serializable;
    bool is_own;        /* the node key was ours when it began */
    uint32_t number;    /* how many were begun */
    int64_t revision;   /* of the one that is being read; 0: none */
    char next[KEY_MAX]; /* where its next page begins */
    size_t next_len;
    struct etcd_watcher *watcher;
    uint64_t heard_ms; /* of the watch */
    struct retry retry;
};

struct leader {
    struct node *node; /* NULL: none */
    int64_t lease, mod;
    bool is_asking;
    uint64_t mark_ms; /* compaction: what was the newest revision then is dropped compact_ms later */
    int64_t mark, compacted;
    uint64_t sweep_ms;
    struct retry retry;
};

struct audit {
    bool is_asking, is_doubtful; /* doubtful: keys went while it was on its way */
    bool are_nodes_next, has_node_changed;
    uint32_t copy;
    int64_t from, at; /* revisions */
    uint64_t n_keys;  /* at `at` */
    uint64_t due_ms;
};

#define MEMBERS_MAX 16
struct members {
    struct cluster_member members[MEMBERS_MAX];
    size_t n, asked;
    bool is_asking;
    uint64_t asked_ms, due_ms;
};

struct values {
    struct kept known;            /* as etcd has them */
    struct kept unsaved, sending; /* set here */
    bool is_asking;
    int64_t fence, doubted; /* of what is on its way; that of a transaction whose outcome nobody knows */
    struct retry retry;
};

struct cluster {
    const struct store_vtable *vtable; /* first */
    struct cluster_options options;
    char *texts; /* owned: those of the options */
    struct cluster_parts parts;
    size_t prefix_len;
    struct rng rng;
    char token[PEER_TOKEN_MAX];
    uint64_t incarnation; /* of this process: a later one of the same name has a greater one */
    uint64_t now_ms, wall_ms, wall_us, next_ms;
    struct node *self;

    struct map nodes_by_name, keys, writes;
    struct list nodes, held;
    uint64_t n_lost;             /* of keys */
    uint64_t draw_ms;            /* when to look again for imported ones of theirs */
    uint64_t drawn_ms;           /* when it last took an instance over from a node that has many more */
    uint64_t lost_ms, forget_ms; /* until when their owners may put them again; when those of others are given up */
    uint64_t full_ms;            /* when etcd refused a write for lack of space; 0: it has some */
    struct list gathered, batches;
    struct list ghosts;     /* writes that were overtaken on their way, and may be done all the same; see writes.c */
    struct list unanswered; /* batches that are decided */
    struct list asked;      /* items: questions to other nodes */
    size_t n_batches;
    uint64_t last_batch;
    struct list answers, events; /* items: told first; told in order */
    struct item *telling;        /* by the last poll */
    int64_t received;            /* all events up to this revision are in `events`, or told */
    int64_t last;                /* revision of the key of that name */
    struct epoch epoch;

    struct list syncs; /* that no look has taken */
    struct look looks[LOOKS];
    uint64_t look_ms;  /* when the next is due */
    uint64_t fresh_ms; /* the registry knows all that was there then; 0: it never did */
    bool is_paused, is_pause_told, is_ready;
    bool was_trusted; /* in this turn, if only at its beginning */

    struct etcd_session session;
    struct resync copy;
    struct leader leader;
    struct audit audit;
    struct members members;
    struct values values;
    struct record_reader reader;
    struct buf value; /* being written; has room for FIELDS_SHORT_MAX from the beginning */
    bool is_superseded, is_left;
    bool is_revoking;     /* etcd is told that it has left */
    void (*left)(void *); /* called when etcd has heard it, or at left_ms; NULL: it was */
    void *left_arg;
    uint64_t left_ms;
    int64_t newest; /* revision of etcd's, and of `last`, that any answer had */
    int64_t newest_last;
    bool is_failing_told; /* that etcd does not answer is in the log, since then */
    uint64_t failing_told_ms;
    struct cluster_status counts; /* those that only grow, and `failing` */
};

/* ── cluster.c ── */
void cluster_log(struct cluster *c, enum log_level level, const char *event, const char *what, const char *why);
/* Another turn is needed. */
void cluster_wake(struct cluster *c);
/* Is it time? If not, cluster_begin is called again when it is. Only from within that. */
static inline bool is_due(struct cluster *c, uint64_t at_ms)
{
    if (at_ms > c->now_ms && at_ms < c->next_ms)
        c->next_ms = at_ms;
    return at_ms <= c->now_ms;
}
/* Calls cluster_begin again then. */
static inline uint64_t due_in(struct cluster *c, uint64_t ms)
{
    c->next_ms = c->now_ms + ms < c->next_ms ? c->now_ms + ms : c->next_ms;
    return c->now_ms + ms;
}
/* Half as much as `ms` up to half more. */
uint64_t jitter(struct cluster *c, uint64_t ms);
void retry_later(struct cluster *c, struct retry *r);
static inline void retry_reset(struct retry *r)
{
    *r = (struct retry){0};
}
/* What a call to etcd came to: `code` as it is given to `done`. Returns code == 0. */
bool etcd_answered(struct cluster *c, int code, const char *why);
/* It took a write, or says so. */
void etcd_has_space(struct cluster *c);
/* By which nodes, keys and writes are found. */
uint64_t cluster_hash(const struct cluster *c, const char *name);
/* The entry of `m` with that name, which each has `name_at` bytes behind its map_node. NULL: there is none. */
struct map_node *find_named(const struct cluster *c, const struct map *m, const char *name, size_t name_at);
/* "PREFIX name path" without blanks. Returns its length. */
size_t key_name(const struct cluster *c, const char *name, const char *path, char out[KEY_MAX]);

/* ── updates.c ── */
struct item *item_new(enum store_news_kind kind, uint64_t ticket);
void item_free(struct item *i); /* also a write; NULL is allowed */
/* It will be told before all that is in `events`. */
void item_answer(struct cluster *c, struct item *i, enum store_news_kind kind, int code, const char *text);
/* The registry knows all changes up to this revision. */
int64_t news_told(const struct cluster *c);
/* An event: what there is of an instance now. Names NULL: as in the path. Takes a reference to the description.
 * ERR_NOMEM. */
int news_copied(struct cluster *c, const char *path, const struct store_record *r, int64_t revision,
                size_t place) MUST_CHECK;
int news_orphaned(struct cluster *c, const char *path) MUST_CHECK;
size_t news_poll(struct store *s, struct store_news *out, size_t cap);

/* ── writes.c ── */
int writes_submit(struct cluster *c, const struct store_op *op) MUST_CHECK;
void writes_send(struct cluster *c);
void writes_begin(struct cluster *c);
struct write *write_find(const struct cluster *c, const char *path); /* on its way; NULL: none */
bool writes_haunt(const struct cluster *c);                          /* there are ghosts */
/* The registry is told what there is instead: there will be no other news of the op. */
void write_overtaken(struct cluster *c, struct write *w);
/* Done at this revision; the caller has it from the events of its batch. */
void write_done(struct cluster *c, struct write *w, int64_t revision, size_t place);
void last_read(const struct cluster *c, const struct etcd_kv *kv, struct last *out); /* without `node` */
/* The events of this batch have come. Its ops that are not done were refused. */
void batch_decided(struct cluster *c, uint64_t number);
/* The node key has changed: what was sent before and has not been seen will never be done. It is sent again. */
void writes_fenced(struct cluster *c);
/* Events may be missed from now on: what was sent is undecided. */
void writes_give_up(struct cluster *c);
void writes_free(struct cluster *c);

/* ── keys.c ── */
struct key *key_find(const struct cluster *c, const char *path);
/* Finds or makes it. NULL: no memory. */
struct key *key_make(struct cluster *c, const char *path);
/* It was written. `owner` NULL: it is no instance. */
void key_put(struct cluster *c, struct key *k, struct node *owner, uint64_t until_ms, int64_t revision);
void key_free(struct cluster *c, struct key *k); /* NULL is allowed */
void keys_free(struct cluster *c);

/* ── events.c ── */
/* One key of the copy. ERR_NOMEM. */
int event_copied(struct cluster *c, const struct etcd_kv *kv) MUST_CHECK;
void events_received(void *arg, const struct etcd_header *header, const struct etcd_event *events, size_t n);

/* ── mirror.c ── */
void copy_begin(struct cluster *c);
void copy_want(struct cluster *c, const char *why);
bool copy_is_followed(const struct cluster *c); /* there is one, and a watch that tells of all changes since */
void copy_watch_again(struct cluster *c);
void copy_stop(struct cluster *c); /* the watch */

/* ── freshness.c ── */
int view_sync(struct cluster *c, const struct store_op *op) MUST_CHECK;
void view_begin(struct cluster *c);
void view_follow(struct cluster *c); /* more was told */
bool view_is_fresh(const struct cluster *c);

/* ── epoch.c ── */
#define PLACES 128 /* public revisions for each of etcd's */
uint64_t epoch_public(const struct cluster *c, int64_t revision, size_t place);
int64_t epoch_revision(const struct cluster *c, uint64_t public); /* 0: of an earlier epoch, or of nothing */
uint64_t epoch_offset(const struct etcd_kv *kv);                  /* of a value of that key */
const struct etcd_kv *epoch_find(const struct cluster *c,
                                 const struct etcd_range_result *r); /* that key; NULL: it is not there */
/* A copy begins: with the etcd that we know, or another one whose offset is above all that was told. False: it must be
 * raised. */
bool epoch_enter(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv);
void epoch_raise(struct cluster *c, const struct etcd_header *header, const struct etcd_kv *kv);

/* ── session.c ── */
void session_begin(struct cluster *c);
void session_doubt(struct cluster *c,
                   int64_t fence);              /* it may hold no more, or what compared it is on its way for ever */
int64_t session_fence(const struct cluster *c); /* 0: nothing can be written now */
void session_forget(struct cluster *c);         /* what was known of the node key: etcd was replaced */
void session_event(struct cluster *c, const struct etcd_kv *kv, uint64_t incarnation,
                   bool is_delete); /* of our node key */

/* ── nodes.c ── */
struct node *node_make(struct cluster *c, const char *name); /* finds or makes it. NULL: no memory */
struct node *node_find(const struct cluster *c, const char *name);
int node_event(struct cluster *c, const char *name, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
uint64_t node_incarnation(const struct etcd_kv *kv);       /* 0: it is no node key */
void node_write(const struct cluster *c, struct buf *out); /* the value of our own key */
/* Has it so many more than this one that some should come here? */
bool node_has_too_many(const struct cluster *c, const struct node *n);
int nodes_pass(struct cluster *c, const struct store_op *op) MUST_CHECK;
void nodes_free(struct cluster *c);

/* ── the others ── */
void adopt_begin(struct cluster *c);
void leader_begin(struct cluster *c);
int leader_event(struct cluster *c, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
void audit_begin(struct cluster *c);
void audit_copied(struct cluster *c, int64_t revision); /* all is known up to it */
void members_begin(struct cluster *c);

/* ── kv.c ── */
int values_init(struct cluster *c) MUST_CHECK; /* ERR_NOMEM: only values_free may follow */
void values_free(struct cluster *c);
int values_keep(struct store *s, const char *key, const void *value, size_t len);
int values_kept(struct store *s, kept_visit *each, void *arg, struct err *e);
void values_begin(struct cluster *c);
void values_led(struct cluster *c); /* there is another leader, or none */
int values_event(struct cluster *c, const char *key, const struct etcd_kv *kv, bool is_delete) MUST_CHECK;
void values_sweep(struct cluster *c); /* a copy is complete */

#endif
