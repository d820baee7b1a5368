#include "cluster/health/health.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "cluster/health/confirm.h"
#include "cluster/health/overlay.h"

struct shared_health {
    struct confirmer *confirmer;
    struct overlay *overlay;
};

struct shared_health *shared_health_new(const struct shared_health_deps *deps)
{
    struct shared_health *h = xcalloc(1, sizeof(*h));
    h->overlay = overlay_new(deps);
    h->confirmer = confirmer_new(deps);
    return h;
}

void shared_health_free(struct shared_health *h)
{
    if (h == NULL)
        return;
    confirmer_free(h->confirmer);
    overlay_free(h->overlay);
    free(h);
}

void shared_health_confirm(struct shared_health *h)
{
    confirm_begin(h->confirmer);
}

void shared_health_run_overlay(struct shared_health *h, bool have_nodes_changed)
{
    if (have_nodes_changed)
        overlay_scan_now(h->overlay);
    overlay_begin(h->overlay, h->confirmer);
}

void shared_health_receive(struct shared_health *h, const struct node *from, const struct proxy_request *q)
{
    if (q->kind == PEER_PROBE || q->kind == PEER_TAKEOVER)
        confirm_probe(h->confirmer, from, q);
    else if (q->kind == PEER_VERDICT)
        confirm_verdict(h->confirmer, q);
    else if (q->kind == PEER_SUSPICION)
        confirm_suspicion(h->confirmer, q);
    else if (q->kind == PEER_STATE || q->kind == PEER_HEARD)
        overlay_receive(h->overlay, q);
}

bool shared_health_keep_failure(struct shared_health *h, const struct store_record *r, bool was_critical)
{
    return overlay_keep_failure(h->overlay, r, was_critical);
}

void shared_health_status(const struct shared_health *h, struct cluster_status *out)
{
    confirm_status(h->confirmer, out);
}
