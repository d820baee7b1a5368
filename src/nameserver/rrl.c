/* One line in the log when a network begins to be limited, and one when it is over; so many networks at a time at most.
 *
 * A secret of our own lasts for a day (RFC 7873 section 7.1), and cookies that it made for another one. */
#include "config.h" /* _GNU_SOURCE */

#include "nameserver/rrl.h"

#include <string.h>

#include "base/io/clock.h"
#include "base/log.h"
#include "daemon/server.h"
#include "forward/io/module.h"
#include "sys/random.h"

#define REVIEW_S  2.0
#define RENEWAL_S 86400.0

static void tell(uint64_t network, bool is_limited)
{
    char text[LIMITED_TEXT_MAX];
    limited_network_text(network, text);
    if (is_limited) {
        log_event(LOG_LEVEL_WARN, "rate_limited", "network", text, "why",
                  "it asks for more than [dns] rate_limit answers a second, or somebody does in its name", NULL);
    } else {
        log_event(LOG_LEVEL_INFO, "rate_limit_over", "network", text, NULL);
    }
}

static void on_review(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct limits *l = timer->data;
    limited_review(&l->limited, clock_mono_ms(), tell);
}

/* The secret before it is still accepted. */
static void renew(struct limits *l)
{
    const uint64_t secret[] = {random_u64(), random_u64()};
    _Static_assert(sizeof(secret) == COOKIE_SECRET_LEN, "all of it is random");
    memcpy(l->own.bytes[1], l->own.bytes[0], COOKIE_SECRET_LEN);
    memcpy(l->own.bytes[0], secret, COOKIE_SECRET_LEN);
    l->own.n = l->own.n < COOKIE_SECRETS_MAX ? l->own.n + 1 : COOKIE_SECRETS_MAX;
}

static void on_renewal(struct ev_loop *loop, struct ev_timer *timer, int events)
{
    struct limits *l = timer->data;
    renew(l);
    l->renewed(l->arg);
}

void limits_start(struct limits *l, struct ev_loop *loop, void (*renewed)(void *arg), void *arg)
{
    l->loop = loop;
    l->renewed = renewed;
    l->arg = arg;
    renew(l);
    ev_timer_init(&l->review, on_review, REVIEW_S, REVIEW_S);
    ev_timer_init(&l->renewal, on_renewal, RENEWAL_S, RENEWAL_S);
    l->review.data = l->renewal.data = l;
    ev_timer_start(loop, &l->review);
    ev_timer_start(loop, &l->renewal);
}

void limits_stop(struct limits *l)
{
    if (l->loop != NULL) {
        ev_timer_stop(l->loop, &l->review);
        ev_timer_stop(l->loop, &l->renewal);
    }
}

void limits_options(const struct limits *l, const struct inputs *in, struct worker_options *out)
{
    out->rate = in->config->dns.rate_limit;
    forwarding_clients(&in->config->dns.rate_limit_except, &out->unlimited);
    out->unlimited.is_for_all = out->rate == 0;
    out->cookie_secrets = in->cookie_secrets.n > 0 ? in->cookie_secrets : l->own;
}
