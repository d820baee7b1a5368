/* Fixture for the protocol command tests and the fuzz harness. It runs a real registry, memory store, publisher, change
 * log and core on virtual time. Two buffers replace the client's socket.
 *
 *     struct protocol_fixture w;
 *     protocol_fixture_init(&w, NULL);
 *     assert_string_equal(protocol_exchange(&w, "RENEW web a\n"), "-NOLEASE ...\r\n"); */
#ifndef TESTS_LIB_C_PROTOCOL_FIXTURE_H
#define TESTS_LIB_C_PROTOCOL_FIXTURE_H

#include "nameserver/querylog/querylog.h"
#include "control/notify/notify.h"
#include "api/resp/command.h"
#include "api/resp/reply_fifo.h"
#include "api/resp/watch.h"
#include "nameserver/hostnames/instances.h"

struct protocol_fixture {
    struct registry_options options;
    struct registry *registry;
    struct answer_db *answer_db;
    struct publisher *publisher;
    struct store *store;
    struct health *health;
    struct host_cache *host_cache; /* Host names stay unresolved unless the test supplies their addresses. */
    struct host_instances *host_instances;
    struct changelog *changelog;
    struct host_reports *host_reports;
    struct alert_tracker *alert_events;
    struct querylog querylog;
    struct notify *notify;
    struct core *core;
    struct loop_time time;
    struct access_tokens *tokens;
    struct command_server server;
    /* State of the single client connection. */
    struct command_client client;
    struct reply_fifo pending_replies;
    struct resp_progress progress;
    struct resp_request request;
    struct buf in, out;
    bool is_closed;
};

#define PROTOCOL_FIXTURE_HISTORY 8 /* Number of entries that the change log retains. */

/* `password` is NULL to disable authentication. Aborts on failure. */
void protocol_fixture_init(struct protocol_fixture *w, const char *password);
void protocol_fixture_fini(struct protocol_fixture *w);
/* Closes the client connection and opens a new one. */
void protocol_reconnect(struct protocol_fixture *w);
/* Processes bytes from the client and runs one event loop iteration. Appends the replies, followed by any WATCH events,
 * to w->out. */
void protocol_feed(struct protocol_fixture *w, const void *data, size_t len);
/* Clears w->out, passes `text` to protocol_feed and returns the resulting output as a string. */
const char *protocol_exchange(struct protocol_fixture *w, const char *text);
/* Advances virtual time in steps of at most 100 ms, running an event loop iteration after each step. */
void protocol_advance(struct protocol_fixture *w, uint64_t ms);

#endif
