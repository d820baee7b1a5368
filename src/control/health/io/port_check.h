/* Checks that a local instance listens at the address and port that DNS gives. A lease client or a standalone server
 * runs this check for the instances of its own host. The port passes while the kernel lists a listener for it, and
 * nothing is sent to that. A refused connection is a warning, which the server puts to the test
 * (control/health/syn_table.h). Only for an instance without other checks whose port has lost its listener, it is a
 * failure, like that of an adaptive TCP check. See "The port check" in docs/design/registry.md. */
#ifndef CONTROL_HEALTH_IO_PORT_CHECK_H
#define CONTROL_HEALTH_IO_PORT_CHECK_H

#include "model/registry/check.h"
#include "model/spec/spec.h"
#include "platform/net/open_ports.h"

#define PORT_MEMORY_DIR "open-ports" /* in a state directory */

#define LOOPBACK_ADDRESS "127.0.0.1"

enum port_listener {
    LISTENER_NONE,
    LISTENER_ELSEWHERE, /* only at another address of this host */
    LISTENER_TCP,
    LISTENER_UDP,
};

enum port_event {
    PORT_UNCHANGED,
    PORT_LEARNED,   /* It has its first listener. */
    PORT_CHANGED,   /* The check has another status. */
    PORT_UNCHECKED, /* The user should know that the check does not apply. This occurs only once. */
};

struct port_check {
    struct ip_endpoint endpoints[2]; /* one for each IP address */
    size_t n_endpoints;
    bool is_udp;                 /* The registration says so. */
    enum port_cover cover;       /* The caller of port_check_init may set it. */
    enum port_listener listener; /* the first that it has had */
    const char *state_path;      /* borrowed; the directory that remembers that across a reboot, or NULL */
    struct check_state state;    /* It has no results while the check does not apply. */
    char note[ERR_TEXT_MAX];     /* explains the state, or PORT_UNCHECKED */
    uint64_t due_ms;             /* of the next probe */
    unsigned n_misses;           /* probes that have found no listener before the first */
    bool has_seen_udp, has_warned;

    /* For client/port_request.h. */
    bool is_requested;         /* REGISTER has the check. */
    bool was_accepted;         /* A server has accepted such a REGISTER. */
    uint64_t omitted_until_ms; /* after a server has refused it */
};

/* The sockets of this host, which the probes of one moment share. Start with zeros. */
struct port_scan {
    struct open_ports tcp, udp;
    bool is_read;
};
void port_scan_fini(struct port_scan *s);

/* Returns whether an instance without a stated address belongs on LOOPBACK_ADDRESS, because its program listens there
 * and not on `host_address`. While it listens on neither, returns `is_there`, so that a restart moves nothing. */
bool port_scan_needs_loopback(struct port_scan *s, const char *host_address, uint16_t port, bool is_udp, bool is_there);
/* The same for a definition. One that turns the port check off stays at the host's address, which may be translated. */
bool port_scan_moves_spec(struct port_scan *s, const char *host_address, const struct instance_spec *d, bool is_there);

/* Validates the value of PORT_CHECK_KEY, which may be NULL. Returns 0 or ERR_BADARG. */
int port_check_verify_option(const char *value, struct err *e) MUST_CHECK;
/* Prepares the check of an instance's address and port. `option` is the value of PORT_CHECK_KEY, or NULL. Returns false
 * if there is nothing to check: the option is "no", the port is 0, or the address is a host name. */
bool port_check_init(struct port_check *p, const char *address, uint16_t port, bool is_udp, const char *option);
/* Does the same for a new definition, and also returns false for PORT_EXEMPT. `p` is zeroed, or that of the previous
 * one, which continues if the address and the port are the same. A port that `state_path` remembers has had a
 * listener. */
bool port_check_define(struct port_check *p, const struct instance_spec *d, enum port_cover cover,
                       const char *state_path);
/* Lets the port count as one that has had a listener, and remembers that. */
void port_check_assume_listener(struct port_check *p);
/* Probes the port, and sets p->due_ms. Blocks for at most 10 ms for each address. */
enum port_event port_check_probe(struct port_check *p, struct port_scan *scan, uint64_t now_ms);
/* Tries a TCP connection, on whichever host, which the program does not see. Returns FAILURE_REFUSED if each address
 * resets it, FAILURE_NONE if it succeeds, and otherwise FAILURE_TIMEOUT. */
enum failure_kind port_check_connect(const struct port_check *p, int timeout_ms);
/* Returns the form of CHECK_OF_PORT that the instance should be registered with, or NULL. Beside other checks, it has
 * that only while the port refuses or uses UDP without saying so. Any other instance stays as its definition has it. */
const char *port_check_form(const struct port_check *p);
/* The same before the first probe, without blocking. The instance's saved health can then continue. */
const char *port_check_expected_form(const struct port_check *p, struct port_scan *scan);
/* Returns the latest result, which borrows from `p`. */
struct check_report port_check_report(const struct port_check *p, uint64_t now_ms);
void port_check_log(const struct port_check *p, enum port_event event, const char *service, const char *id);

#endif
