/* Builds a REGISTER request from the options that `register` and `run` share. */
#ifndef CLI_REGISTER_REGISTRATION_H
#define CLI_REGISTER_REGISTRATION_H

#include <stddef.h>

#include "client/cmdline/args.h"
#include "cli/cli.h"
#include "cli/input/endpoint.h"
#include "model/spec/attribute.h"

#define REGISTRATION_KEY(id) ((id) + 1) /* offset by 1, because key 0 terminates an option table */
#define REGISTRATION_KEYS    REGISTRATION_KEY(N_REGISTER_OPTIONS) /* the first key for a command's own options */

#define REGISTRATION_ARGC_MAX (4 + CLIENT_ARGS_MAX + 6)

#define REGISTRATION_ROW(keyword, name, usage, option, placeholder, help, ...)                                         \
    {REGISTRATION_KEY(ATTRIBUTE_##keyword), 0, option, placeholder, help},
/* The last rows of a command's option table, including the terminator. */
#define REGISTRATION_ROWS                                                                                              \
    REGISTER_OPTIONS(REGISTRATION_ROW, REGISTRATION_ROW)                                                               \
    {                                                                                                                  \
        0                                                                                                              \
    }

struct registration {
    const char *service, *address, *port;
    struct endpoint_operand endpoint; /* storage for registration_set_endpoint */
    char port_number[PORT_TEXT_SIZE]; /* likewise */
    bool has_default_address;         /* The user has given none. */
    bool is_udp;                      /* The port takes UDP. */
    bool is_unready;                  /* CHECK_UNREADY replaces the checks. */
    const char *default_id;           /* replaces the server's, unless it is NULL or "" */
    const char *holder;               /* the value of --holder, which is not in `options`, or NULL */
    size_t n_options;
    const char *options[CLIENT_ARGS_MAX]; /* REGISTER arguments after the port; values point into argv */
};

/* Returns the value of --ttl as a duration. It may also be "permanent", which `ls` prints. */
const char *registration_ttl(const char *text);
/* Adds an option from REGISTRATION_ROWS, splitting NAME=VALUE in place. Prints an error and returns CLI_USAGE if it is
 * invalid. */
int registration_option(const struct cli *cli, struct registration *r, const struct arg_row *row, char *value);
/* Sets the service. Cuts the final dot off a full DNS name, so that the server can say which name to use. */
void registration_set_service(struct registration *r, char *name);
/* Sets the address, which stays NULL for this host's own, and the port. `address` may include the port, and `port` the
 * address; either may be NULL. Both may then point into `r`. Prints an error and returns CLI_USAGE if the port is
 * missing or a part is given twice. Call it after all options. */
int registration_set_endpoint(const struct cli *cli, struct registration *r, const char *address, const char *port);
/* Returns true if the service is an IP address and the address is none, which is evidently a mistake. */
bool registration_has_address_as_service(const struct registration *r);
enum registered_as { REGISTERED_ONCE, REGISTERED_FIRST, REGISTERED_AGAIN }; /* The last two are events of --keep. */
/* Appends a line about the reply to REGISTER, which must be a list of at least three items. */
void registration_describe(const struct registration *r, const struct reply *reply, bool is_json, enum registered_as as,
                           struct buf *out);
/* Returns the value of an option that takes one, or NULL if it was not given. */
const char *registration_value(const struct registration *r, enum attribute_id id);
enum port_cover registration_port_cover(const struct registration *r);
/* Returns the value of a metadata key, or NULL if it was not given. */
const char *registration_meta(const struct registration *r, const char *key);
/* Returns the RENEW_TIMEOUT, or 0 if there is none or the server will reject it. */
uint32_t registration_renew_timeout_s(const struct registration *r);
#define URL_NOTE_MAX 256
/* Returns true, with a sentence that gives the spelling for URLs, if DNS serves the name and it has an underscore. */
bool registration_url_note(const char *service, char out[URL_NOTE_MAX]);
/* Says on stderr if the service's name cannot be served in DNS, or needs another spelling in URLs. */
void registration_comment_on_name(const struct registration *r, bool is_json);
/* Returns true if a check names localhost or a loopback address. */
bool registration_has_loopback_check(const struct registration *r);
/* Says on stderr if such a check probes another host than the instance's. `c` is connected to the server. */
void registration_comment_on_checks(const struct registration *r, const struct client *c);
/* Adds the default RENEW_TIMEOUT for a client that keeps renewing, unless the registration has its own.
 * Call it once, after all options. */
void registration_add_renew_timeout(struct registration *r);
/* Fills `argv` with the REGISTER request: the command, service, address and port, the options, and `holder` unless
 * that is NULL. `argv` needs REGISTRATION_ARGC_MAX slots. Returns the argument count. */
size_t registration_argv(const struct registration *r, const char *holder, const char **argv);

#endif
