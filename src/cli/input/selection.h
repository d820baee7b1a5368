/* Reads the selection of instances that `rollcall drain` and `rollcall ls` share, and lists what it covers:
 *
 *     SERVICE ID                     one instance, in any form of instance.h
 *     SERVICE --tag TAG
 *     [SERVICE] --region REGION
 *     --host HOST [--only SERVICE]
 *     --self [--only SERVICE]
 *
 * Functions that return int print any error and return an exit status. */
#ifndef CLI_INPUT_SELECTION_H
#define CLI_INPUT_SELECTION_H

#include "cli/input/endpoint.h"
#include "cli/input/host.h"
#include "cli/input/instance.h"
#include "cli/overrides.h"

/* The keys of its options. A command numbers its own from SELECTION_KEY_END. */
enum { SELECTION_HOST = 1, SELECTION_SELF, SELECTION_ONLY, SELECTION_TAG, SELECTION_REGION, SELECTION_KEY_END };

/* Starts zeroed. The strings point into the command line, or into the struct. */
struct cli_selection {
    const char *host; /* as typed, or "self" */
    struct endpoint_operand host_buffer;
    const char *only, *tag, *region;
    bool is_self;

    /* selection_find sets the rest. */
    const char *service;              /* the only one that is selected, or NULL */
    struct instance_operand instance; /* Its ID is "" unless one instance is selected. */
    struct host_operand found;        /* It has no keys without a host. */
    bool is_server_here;              /* The server runs on this host. Only selection_locate sets it. */
};

static inline bool selection_is_group(const struct cli_selection *s)
{
    return s->tag != NULL || s->region != NULL;
}

static inline bool selection_is_instance(const struct cli_selection *s)
{
    return s->host == NULL && !selection_is_group(s);
}

static inline bool selection_is_whole_host(const struct cli_selection *s)
{
    return s->host != NULL && s->only == NULL;
}

/* Returns the name of the host, or NULL if it is given by its address or is this one. */
static inline const char *selection_host_name(const struct cli_selection *s)
{
    return s->host != NULL && !s->is_self && host_name_is_valid(s->host) ? s->host : NULL;
}

/* Takes an option whose key is below SELECTION_KEY_END. */
int selection_read_option(struct cli *cli, const struct arg_row *option, const char *value, struct cli_selection *s);
/* Checks the combination of the options, and the number of operands. It needs no server. */
int selection_check(struct cli *cli, struct args *a, struct cli_selection *s);
/* Looks up the operands and the host. See host_operand_find for `is_release`. */
int selection_find(struct cli *cli, struct args *a, bool is_release, struct cli_selection *s);
/* Finds out where this host is in relation to the server. --self has no key before. */
int selection_locate(struct cli *cli, struct cli_selection *s);

/* Fills in the start of a GROUP request for the tag or the region, and returns its length. */
size_t selection_name_group(const struct cli_selection *s, const char *argv[GROUP_ARGC]);
/* Checks the reply to a GROUP request as cli_check does, and explains the error of a server that has no groups. */
int selection_check_group_reply(enum reply_type type, struct reply *r);
/* Passes `each` the instances of the host, whatever --only says, or those of the tag or the region. One that several
 * keys select comes as often. `each` may move the item with reply_append. */
int selection_each(struct cli *cli, const struct cli_selection *s, void (*each)(void *arg, struct reply *instance),
                   void *arg);
/* The same as a list that is sorted by service. The caller frees `out` in either case. */
int selection_list(struct cli *cli, const struct cli_selection *s, struct reply *out);
/* Returns whether an item of a listing has an address of this host, whichever token or file it comes from. With --self,
 * --only takes those too. */
bool selection_is_on_this_host(const struct cli_selection *s, const struct reply *instance);

#endif
