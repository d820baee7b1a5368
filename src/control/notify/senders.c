#include "control/notify/senders.h"

#include <string.h>

#include "control/notify/announcement.h"

/* A node that is first only during an election, or while a change of the shared settings spreads, must not send. The
 * previous sender also needs time to save its state, if etcd has only just begun to accept writes again. */
#define TAKEOVER_MS 2000

void senders_init(struct senders *s, struct notify *notify, const struct node_list *nodes)
{
    *s = (struct senders){.notify = notify, .nodes = nodes};
    kv_init(&s->announcements);
}

void senders_fini(struct senders *s)
{
    kv_fini(&s->announcements);
}

static bool is_self(const struct senders *s, const char *node)
{
    return strcmp(node, s->nodes->self->name) == 0;
}

/* `entry` is NULL for a node that has announced nothing. */
static struct announcement announcement_in(const struct kv_entry *entry)
{
    if (entry == NULL)
        return (struct announcement){.text = ""};
    return (struct announcement){.text = entry->data, .len = entry->len};
}

void senders_load(struct senders *s, const char *node, const char *text, size_t len, uint64_t wall_us)
{
    struct kv_entry *entry = kv_find(&s->announcements, node);
    const struct announcement old = announcement_in(entry);
    const struct announcement next = {.text = text, .len = len};
    if (!is_self(s, node))
        announcement_resolve_alerts(&old, &next, s->notify, wall_us);
    announcement_note_failures(&next, s->notify, node);
    if (len > 0 && kv_set(&s->announcements, node, text, len) == 0)
        return;
    if (entry != NULL)
        kv_remove(&s->announcements, entry);
}

bool senders_is_announced(const struct senders *s, const char *text, size_t len)
{
    const struct announcement own = announcement_in(kv_find(&s->announcements, s->nodes->self->name));
    return own.len == len && memcmp(own.text, text, len) == 0;
}

void senders_raise_alerts(struct senders *s, uint64_t wall_us)
{
    LIST_FOR_EACH (const struct kv_entry, entry, &s->announcements.values, link) {
        const struct announcement a = announcement_in(entry);
        if (!is_self(s, entry->key))
            announcement_raise_alerts(&a, s->notify, wall_us);
    }
}

void senders_note_failures(struct senders *s)
{
    LIST_FOR_EACH (const struct kv_entry, entry, &s->announcements.values, link) {
        const struct announcement a = announcement_in(entry);
        announcement_note_failures(&a, s->notify, entry->key);
    }
}

uint64_t senders_notifiers_of(const struct senders *s, const char *node)
{
    if (is_self(s, node))
        return notify_all_bits(s->notify);
    const struct announcement a = announcement_in(kv_find(&s->announcements, node));
    return announcement_notifiers(&a, s->notify);
}

bool senders_has_notifier(const struct senders *s, const char *id)
{
    LIST_FOR_EACH (const struct kv_entry, entry, &s->announcements.values, link) {
        const struct announcement a = announcement_in(entry);
        if (announcement_has_notifier(&a, id))
            return true;
    }
    return false;
}

/* Returns true if `other` comes before this node, which does not lead. During an etcd outage, the last leader stays
 * first, as the other nodes assume. A node comes last without a session or with old data, and if it is isolated,
 * because it may then take working services for dead. */
static bool precedes_self(const struct node_list *nodes, const struct node_info *other)
{
    struct node_report own, report;
    (void)nodes->report(nodes, nodes->self, &own);
    (void)nodes->report(nodes, other, &report);
    bool has_session = report.address != NULL;
    if (!has_session || other->is_behind)
        return false;
    if (own.address == NULL || nodes->is_isolated || nodes->is_relieved)
        return true;
    return !own.is_leader && (report.is_leader || strcmp(other->name, nodes->self->name) < 0);
}

uint64_t senders_choose(struct senders *s, bool is_leader, uint64_t sending, uint64_t now_ms)
{
    uint64_t wanted = notify_all_bits(s->notify);
    if (!is_leader) {
        for (const struct node_info *other = s->nodes->self->next; other != NULL && wanted != 0; other = other->next)
            if (precedes_self(s->nodes, other))
                wanted &= ~senders_notifiers_of(s, other->name);
    }
    if ((wanted & ~s->wanted) != 0)
        s->wanted_since_ms = now_ms;
    s->wanted = wanted;
    if (now_ms - s->wanted_since_ms >= TAKEOVER_MS)
        return wanted;
    return sending & wanted;
}
