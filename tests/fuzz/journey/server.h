/* A server on virtual time. It adds to one of the two fixtures what the daemon would: a configuration with zone files,
 * the stored tokens, the shared settings and an SQLite file. */
#ifndef TESTS_FUZZ_JOURNEY_SERVER_H
#define TESTS_FUZZ_JOURNEY_SERVER_H

#include <limits.h>

#include "nameserver/publish/io/zones.h"
#include "tests/lib/c/http_fixture.h"
#include "tests/lib/c/protocol_fixture.h"

#define ADMIN_SECRET "secret-of-the-admin"

/* The files of a journey. A restarted server finds those of its predecessor. */
#define CONFIG_FILE "rollcalld.conf"
#define STORE_FILE  "registry.db"

enum interface { INTERFACE_PROTOCOL, INTERFACE_HTTP, N_INTERFACES };

struct server {
    struct store store; /* Must be first. It is the fixture's memory store, with a copy of each write to `sqlite`. */
    struct store *memory;
    struct store *sqlite; /* NULL unless the file is open */
    const char *directory;
    enum interface interface;
    struct protocol_fixture protocol; /* Only the fixture of `interface` is in use. */
    struct http_fixture http;

    /* These point into that fixture. */
    struct core *core;
    struct registry *registry;
    struct publisher *publisher;
    struct answer_db *answer_db;
    struct registry_options *options;
    const struct loop_time *time;

    struct config *config;
    struct zones *zones;
    struct access_tokens *admin_token; /* NULL if the server is open */
    struct access_tokens *tokens;      /* that and the stored ones */
    const char *secret;                /* of the client */
    struct command_shared shared_commands;
    struct buf shared_text; /* the latest valid proposal */
    char registry_id[32];
};

/* Starts an empty server with the default configuration. Unless `is_open`, its client has ADMIN_SECRET. */
struct server *server_new(enum interface interface, bool is_open, const char *directory);
void server_free(struct server *s);

const char *server_path(const struct server *s, const char *file, char out[PATH_MAX]);
void server_write_file(const struct server *s, const char *file, const char *text);

/* Opens STORE_FILE and loads it, or with `is_new` replaces it with the server's data. Later writes go there too. */
void server_open_sqlite(struct server *s, bool is_new);
void server_close_sqlite(struct server *s);
/* Applies CONFIG_FILE, its zone files and the shared settings. If they are invalid, nothing changes. */
void server_reload(struct server *s);
/* Connects the client from an IP address. It has the anonymous rights if no token has the secret. Borrows `secret`. */
void server_login(struct server *s, const char *secret, const char *address);
/* Runs a command of the protocol or an HTTP request, "METHOD TARGET BODY", and prints it with its result. */
void server_request(struct server *s, const char *request);
void server_advance(struct server *s, uint64_t ms);

/* Prints a text as comment lines. */
void print_comment(const char *label, const char *text);

#endif
