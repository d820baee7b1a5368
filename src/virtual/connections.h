/* Moves or resets the existing TCP connections to a service's virtual IP address when the instances behind it change.
 * Failures are printed once. */
#ifndef VIRTUAL_CONNECTIONS_H
#define VIRTUAL_CONNECTIONS_H

#include "virtual/reach.h"
#include "virtual/table.h"

#define SUSPECTS_MAX 256

/* An instance that has open connections, but is not a target that is up. */
struct suspect {
    struct ip_endpoint at;
    uint64_t n_received; /* Packets from its host on those connections, when the round began. */
    unsigned n_seconds;  /* Of the round so far. */
    bool is_cleared;     /* Its host has shown life in this round, or could not be probed. */
    int fds[N_REACH_PROBES];
};

struct connection_watch { /* Initially zero. */
    struct suspect suspects[SUSPECTS_MAX];
    size_t n;
    uint64_t probe_ms; /* When the next probes are due, on the monotonic clock. */
    bool has_conntrack_failed, has_ss_failed;
};

/* Moves the pending connections that began while the rules were missing. */
void connections_move_untranslated(struct connection_watch *w, const struct virtual_table *t);
/* Moves the pending connections of former targets, resets those of a replaced holder of a tag, and starts to watch new
 * suspects. */
void connections_review(struct connection_watch *w, const struct virtual_table *t);
/* Probes the suspects if that is due, and resets the connections to those whose host is dead. Does not wait. */
void connections_tick(struct connection_watch *w, const struct virtual_table *t);

#endif
