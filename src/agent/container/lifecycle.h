/* Decides whether a running container is ready to receive traffic, from the state that its engine reports, the signals
 * sent to it, and probes of its main port. Times in milliseconds are monotonic, and those in seconds are Unix time. */
#ifndef AGENT_CONTAINER_LIFECYCLE_H
#define AGENT_CONTAINER_LIFECYCLE_H

#include "agent/container/api.h"

#define LIFECYCLE_NEVER          UINT64_MAX
#define LIFECYCLE_DRAIN_GRACE_MS 5000  /* A container that outlives its stop timeout by this much is served again. */
#define LIFECYCLE_ORPHAN_MS      60000 /* Without its engine, a container outlives its open port by this. */

enum port_state {
    PORT_UNKNOWN,
    PORT_CLOSED,
    PORT_OPEN,
    PORT_UNREACHABLE, /* Nothing answers, or a firewall does, so the agent may have no way to the container. */
};

/* The main port at each address of a dual-stack container. */
struct dual_stack {
    enum port_state ipv4, ipv6;
};

struct container_lifecycle { /* initially zero */
    bool is_inspected;
    struct api_state state;

    int signal; /* the signal that arrived before the first inspection, or the latest stop signal; 0 for none */
    double signal_s;
    uint64_t signal_ms;
    uint64_t unnamed_signal_until_ms; /* set by a signal that Podman has sent */
    bool was_asked_to_stop;           /* by a stop signal other than SIGKILL */
    bool was_sent_sigkill;            /* This outlasts the drain, because a busy engine reports the exit late. */
    uint64_t drain_until_ms;          /* 0 if it is not draining */

    bool has_port; /* It has a TCP port that the agent may probe. */
    /* The caller sets these after each inspection, from the translation. */
    bool has_other_ports, has_better_port, is_port_optional, is_dual_stack, is_proxied;
    bool was_open;
    bool may_be_stopping;        /* Its watched port has refused once. The caller inspects it before the next probe. */
    enum port_state port;        /* PORT_OPEN if it is open at any address */
    struct dual_stack addresses; /* Each is PORT_UNKNOWN until it has accepted or refused a connection. */
    uint64_t waiting_since_ms, probed_ms;

    uint64_t starting_until_ms; /* the end of the start allowance, or 0 once it is over */
    uint64_t orphan_until_ms;   /* 0 while the engine answers and knows the container */
};

struct lifecycle_verdict {
    enum check_status health; /* CHECK_NONE until the first probe has ended */
    const char *output;       /* a constant */
    bool is_draining;
    bool is_starting;            /* see struct source_instance */
    bool omits_ipv4, omits_ipv6; /* That address refuses connections, and the other accepts them. */
};

/* Applies an inspection of the running container. Returns true if it has been restarted since the previous one. */
bool lifecycle_inspected(struct container_lifecycle *l, const struct api_state *state, bool has_port, uint64_t now_ms);
/* Applies a signal that the engine sent at `event->time_s`, which is `sent_ms`. */
void lifecycle_signaled(struct container_lifecycle *l, const struct api_event *event, uint64_t sent_ms);
/* Returns false for an event of an earlier run of the container. */
bool lifecycle_is_current(const struct container_lifecycle *l, double event_s);
/* Returns true if the engine has sent SIGKILL without a stop signal, as for `docker kill` and `rm --force`. */
bool lifecycle_was_killed(const struct container_lifecycle *l);
/* Returns true if an exit with this status is a crash. */
bool lifecycle_is_crash(const struct container_lifecycle *l, int exit_status, bool is_podman, uint64_t now_ms);
/* Returns true if a container has ended its run, which `state` describes, at once and of its own accord. If it is meant
 * to keep running, that is a crash whatever its exit status. */
bool lifecycle_has_quit_early(const struct container_lifecycle *l, const struct api_state *state, double now_s);
/* Applies the result of a probe. PORT_UNKNOWN means that the agent could not make it. */
void lifecycle_probed(struct container_lifecycle *l, enum port_state result, uint64_t now_ms);
/* Returns `known`, updated with the results that are conclusive. A timeout says nothing about the listener. */
struct dual_stack dual_stack_update(struct dual_stack known, struct dual_stack results);
/* Notes that the engine has stopped answering. The next inspection ends that state. */
void lifecycle_orphaned(struct container_lifecycle *l, uint64_t now_ms);
/* Notes that the engine has removed the container. That ends the probes, and the container is abandoned after
 * LIFECYCLE_ORPHAN_MS. Until then, lifecycle_is_crash can still judge its exit. */
void lifecycle_removed(struct container_lifecycle *l, uint64_t now_ms);
/* Ends a drain or a start allowance that has lasted too long. Call it before lifecycle_verdict. */
void lifecycle_advance(struct container_lifecycle *l, uint64_t now_ms);
/* Returns whether the container has been without its engine for too long, and must be removed. */
bool lifecycle_is_abandoned(const struct container_lifecycle *l, uint64_t now_ms);
/* Returns whether the container has not opened an optional port within its start allowance, and is not registered. */
bool lifecycle_is_no_server(const struct container_lifecycle *l);
/* Returns whether the main port of a dual-stack container is open, but not known to be so at both addresses. */
bool lifecycle_seeks_address(const struct container_lifecycle *l);

/* Returns whether an open port is still probed. A proxy would show each of those connections to the program. */
bool lifecycle_watches_port(const struct container_lifecycle *l);

/* These return the time of the next probe and of the next lifecycle_advance, or LIFECYCLE_NEVER. */
uint64_t lifecycle_next_probe_ms(const struct container_lifecycle *l);
uint64_t lifecycle_deadline_ms(const struct container_lifecycle *l);
struct lifecycle_verdict lifecycle_verdict(const struct container_lifecycle *l);
bool lifecycle_verdict_is_equal(struct lifecycle_verdict a, struct lifecycle_verdict b);

#endif
