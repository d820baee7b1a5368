/* The verbs of the rollcall protocol, rollcall-protocol(7), as a table, and how a request becomes a reply. Pure: no
 * socket and no clock.
 *
 *     words ──► command_run ──► COMMAND_REPLIED: the reply is in call->reply
 *                           └─► COMMAND_EVENT:   call->event goes to core_event; its EFFECT_REPLY to command_reply
 *
 * Verbs that read (COMMAND_READS) see the connection's own writes only if these are answered already: the caller waits
 * for them first. Control thread only. */
#ifndef PROTOCOL_COMMAND_H
#define PROTOCOL_COMMAND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/metrics.h"
#include "core/core.h"
#include "protocol/resp.h"
#include "protocol/resp_write.h"
#include "publish/publish.h"
#include "registry/changelog.h"
#include "registry/registry.h"

#define CLIENT_NAME_MAX 64 /* bytes of a connection's name, NUL included */

struct listing;
struct notice;
struct notices;
struct notify;
struct watch;

/* How nodes of a cluster recognise each other; see cluster/cluster.h, whose functions these are. */
struct command_cluster {
    void *arg;
    bool (*knows_token)(void *arg, const char *token);
    const char *(*token_of)(void *arg, const char *node);
};

/* Those who are told of failures (command_server.notify decides when). */
struct command_notifiers {
    void *arg;
    /* Sends a sample to the one of that name, at once. The reply to `request`, which command_write_test writes, comes
     * by control_answer, also from within. */
    void (*test)(void *arg, const char *name, uint64_t request);
};

/* What all connections share; everything is borrowed. */
struct command_server {
    struct registry *registry;
    struct publisher *publisher;
    const struct residents *residents; /* NULL: host names are not resolved */
    const struct changes *changes;
    const struct notices *notices;
    struct notify *notify;
    const struct registry_options *options; /* bounds of leases, sizes of descriptions */
    const struct loop_time *time;           /* of this turn, kept current by the owner */
    const char *version;
    const char *password;        /* NULL: AUTH is not needed */
    metrics_collect_fn *collect; /* emits all metrics of the server, for INFO */
    void *collect_arg;
    const struct command_cluster *cluster; /* NULL: this server is alone */
    const struct command_notifiers *notifiers;
    bool is_starting; /* it does not know yet all that is registered: COMMAND_COPY waits */
};

/* What a connection is. */
struct command_client {
    uint64_t id; /* unique for the life of the process; its session, too */
    bool is_resp3, is_authenticated;
    bool has_session;    /* an instance was registered with SESSION: the end of the connection is an event */
    bool is_node;        /* another node of the cluster: it passes requests on, and does nothing else */
    uint8_t address_len; /* of its address: 4 or 16, or 0: it came by no network */
    uint8_t address[16];
    uint32_t auth_failures;
    struct watch *watch;     /* owned; NULL: neither WATCH nor SUBSCRIBE */
    struct listing *listing; /* owned; the rest of a LIST, to be written before anything else. NULL: none */
    char name[CLIENT_NAME_MAX];
};

void command_client_init(struct command_client *c, uint64_t id);
void command_client_fini(struct command_client *c);

enum command_flag {
    COMMAND_READS = 1 << 0,  /* waits until earlier writes of the connection are answered */
    COMMAND_OPEN = 1 << 1,   /* allowed before AUTH */
    COMMAND_QUIET = 1 << 2,  /* from Redis clients; not in HELP's list */
    COMMAND_BINARY = 1 << 3, /* its words may hold any byte */
    COMMAND_COPY = 1 << 4,   /* tells of what is registered: ERR_UNAVAILABLE until all of that is known */
};

struct command_call {
    const struct command_server *server;
    struct command_client *client;
    const struct resp_arg *argv; /* terminated; argv[0] is the verb */
    size_t argc;
    struct resp_writer reply;
    /* of COMMAND_EVENT: all but `request`, which is the number of a PASS; points into argv. Release after core_event */
    struct event event;
};

enum command_outcome {
    COMMAND_REPLIED,
    COMMAND_EVENT,
    COMMAND_TEST,  /* command_notifiers.test is to be called, with argv[2] */
    COMMAND_CLOSE, /* replied; the connection ends when that is sent */
};

struct command {
    const char *name;  /* upper case */
    uint8_t min, max;  /* words, the verb included; max 0: no limit */
    unsigned flags;    /* enum command_flag */
    const char *usage; /* what follows the verb */
    const char *help;  /* one line */
    enum command_outcome (*run)(struct command_call *call);
};

/* Every verb, for HELP, COMMAND and the tests of the manual. */
const struct command *command_table(size_t *n);
/* In any case; NULL if there is none. */
const struct command *command_find(const struct resp_arg *verb);

/* Whether a NUL byte in a word is refused; also of an unknown verb (NULL). */
bool command_takes_text(const struct command *cmd);

/* Runs `cmd` (NULL: an unknown verb), argc >= 1. An error is a reply like any other. */
enum command_outcome command_run(const struct command *cmd, struct command_call *call);
/* Does it ask for the state of the whole cluster, and may it? Then the caller runs it after an EVENT_SYNC. Of `call`
 * only server, client, argv and argc are looked at; the words need not be terminated. */
bool command_is_consistent(const struct command *cmd, const struct command_call *call);
/* What came of a sample message. */
struct command_test {
    const char *name; /* of the notifier */
    bool is_delivered;
    uint32_t took_ms;
    const char *why, *remedy, *exchange; /* as struct notifier_result has them */
};
void command_write_test(struct resp_writer *w, const struct command_test *t);
/* What was worth telling somebody, as a map: of EVENTS, and of a watch. */
void command_write_notice(struct resp_writer *w, const struct notice *n);
/* Releases what the event of COMMAND_EVENT holds. */
void command_event_release(struct event *ev);
/* The reply to a write of that type. */
void command_reply(enum event_type type, const struct effect *reply, struct resp_writer *w);
/* The same for what another node has passed on: any time, in any order. */
void command_pass_reply(uint32_t number, const struct effect *reply, struct resp_writer *w);

#endif
