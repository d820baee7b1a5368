/* Timers are stored in a binary heap. Each timer records its heap position so that it can be rescheduled or removed. */
#include "tests/lib/c/virtual_time.h"

#include <stdlib.h>

#include "base/must.h"

void vtime_init(struct vtime *v)
{
    *v = (struct vtime){0};
}

void vtime_fini(struct vtime *v)
{
    free(v->heap);
}

static bool is_earlier(const struct vtimer *a, const struct vtimer *b)
{
    return a->due_us != b->due_us ? a->due_us < b->due_us : a->order < b->order;
}

static void put(struct vtime *v, struct vtimer *t, size_t place)
{
    v->heap[place - 1] = t;
    t->place = place;
}

static void sift(struct vtime *v, struct vtimer *t, size_t place)
{
    while (place > 1 && is_earlier(t, v->heap[place / 2 - 1])) {
        put(v, v->heap[place / 2 - 1], place);
        place /= 2;
    }
    for (size_t child; (child = 2 * place) <= v->n; place = child) {
        if (child < v->n && is_earlier(v->heap[child], v->heap[child - 1]))
            child++;
        if (!is_earlier(v->heap[child - 1], t))
            break;
        put(v, v->heap[child - 1], place);
    }
    put(v, t, place);
}

void vtimer_init(struct vtimer *t, struct vtime *v, struct vhost *h, void (*fire)(struct vtimer *t))
{
    *t = (struct vtimer){.time = v, .host = h, .fire = fire};
    list_init(&t->link);
}

void vtimer_disarm(struct vtimer *t)
{
    struct vtime *v = t->time;
    list_remove(&t->link);
    if (t->place == 0)
        return;
    struct vtimer *last = v->heap[--v->n];
    size_t place = t->place;
    t->place = 0;
    if (last != t)
        sift(v, last, place);
}

void vtimer_arm(struct vtimer *t, uint64_t in_us)
{
    struct vtime *v = t->time;
    vtimer_disarm(t);
    if (v->n == v->cap) {
        v->cap = v->cap == 0 ? 64 : 2 * v->cap;
        v->heap = realloc(v->heap, v->cap * sizeof(*v->heap));
        must(v->heap != NULL);
    }
    t->due_us = v->now_us + in_us;
    t->order = ++v->n_armed;
    v->n++;
    sift(v, t, v->n);
}

bool vtimer_is_armed(const struct vtimer *t)
{
    return t->place != 0 || !list_is_empty(&t->link);
}

bool vtime_step(struct vtime *v, uint64_t until_us)
{
    if (v->n == 0 || v->heap[0]->due_us > until_us) {
        v->now_us = until_us;
        return false;
    }
    struct vtimer *t = v->heap[0];
    v->now_us = t->due_us;
    if (t->host != NULL && !t->host->is_stopped && t->host->awake != NULL) {
        t->host->awake(t->host);
        if (v->n == 0 || v->heap[0] != t || t->due_us > v->now_us)
            return true; /* After the on_wake callback, this timer is no longer the next one due. */
    }
    vtimer_disarm(t);
    if (t->host != NULL && t->host->is_stopped)
        list_push(&t->host->waiting, &t->link);
    else
        t->fire(t);
    return true;
}

void vhost_init(struct vhost *h)
{
    *h = (struct vhost){0};
    list_init(&h->waiting);
}

void vhost_stop(struct vhost *h)
{
    h->is_stopped = true;
}

void vhost_go_on(struct vhost *h)
{
    h->is_stopped = false;
    while (!list_is_empty(&h->waiting))
        vtimer_arm(CONTAINER_OF(h->waiting.next, struct vtimer, link), 0);
}
