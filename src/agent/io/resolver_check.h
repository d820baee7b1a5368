/* Tests periodically whether DNS lookups on the agent's host get fresh responses from a rollcall server, if
 * `rollcall resolver enable` has run. It asks the name servers of resolv.conf in order, as the C library does, or all
 * of them with `options rotate`. It logs each change of the result, and never blocks. Event loop's thread only. */
#ifndef AGENT_IO_RESOLVER_CHECK_H
#define AGENT_IO_RESOLVER_CHECK_H

#include <ev.h>

#include "dns/host_lookup.h"
#include "dns/resolv_conf.h"

struct lookup_result {
    enum lookup_state state;
    uint64_t started_ms; /* clock_mono_ms */
};

struct resolver_check {
    /* The caller sets these two. */
    void (*on_result)(void *arg, struct lookup_result result);
    void *arg;

    struct ev_loop *loop;
    ev_timer next, next_switch, timeout;
    bool was_enabled;
    ev_io socket; /* active during an attempt */
    struct lookup_result result;
    struct resolv_conf conf;
    unsigned n_attempts;
    bool has_fresh_response; /* in this lookup */
    uint8_t query[HOST_LOOKUP_MAX];
    size_t query_len;
};

void resolver_check_start(struct resolver_check *c, struct ev_loop *loop);
void resolver_check_stop(struct resolver_check *c);

#endif
