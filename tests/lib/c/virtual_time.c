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

static void put(struct vtime *v, struct vtimer *t, size_t heap_pos)
{
    v->heap[heap_pos - 1] = t;
    t->heap_pos = heap_pos;
}

static void sift(struct vtime *v, struct vtimer *t, size_t heap_pos)
{
    while (heap_pos > 1 && is_earlier(t, v->heap[heap_pos / 2 - 1])) {
        put(v, v->heap[heap_pos / 2 - 1], heap_pos);
        heap_pos /= 2;
    }
    for (size_t child; (child = 2 * heap_pos) <= v->n; heap_pos = child) {
        if (child < v->n && is_earlier(v->heap[child], v->heap[child - 1]))
            child++;
        if (!is_earlier(v->heap[child - 1], t))
            break;
        put(v, v->heap[child - 1], heap_pos);
    }
    put(v, t, heap_pos);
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
    if (t->heap_pos == 0)
        return;
    struct vtimer *last = v->heap[--v->n];
    size_t heap_pos = t->heap_pos;
    t->heap_pos = 0;
    if (last != t)
        sift(v, last, heap_pos);
}

void vtimer_arm(struct vtimer *t, uint64_t delay_us)
{
    struct vtime *v = t->time;
    vtimer_disarm(t);
    if (v->n == v->cap) {
        v->cap = v->cap == 0 ? 64 : 2 * v->cap;
        v->heap = realloc(v->heap, v->cap * sizeof(*v->heap));
        must(v->heap != NULL);
    }
    t->due_us = v->now_us + delay_us;
    t->order = ++v->n_armed;
    v->n++;
    sift(v, t, v->n);
}

bool vtimer_is_armed(const struct vtimer *t)
{
    return t->heap_pos != 0 || !list_is_empty(&t->link);
}

bool vtime_step(struct vtime *v, uint64_t until_us)
{
    if (v->n == 0 || v->heap[0]->due_us > until_us) {
        v->now_us = until_us;
        return false;
    }
    struct vtimer *t = v->heap[0];
    v->now_us = t->due_us;
    if (t->host != NULL && !t->host->is_stopped && t->host->on_wake != NULL) {
        t->host->on_wake(t->host);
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

void vhost_resume(struct vhost *h)
{
    h->is_stopped = false;
    while (!list_is_empty(&h->waiting))
        vtimer_arm(CONTAINER_OF(h->waiting.next, struct vtimer, link), 0);
}
