/* Accepts a full DNS name, such as web.service.local, in place of a service name. Only the server knows its domains,
 * so an operand with a dot costs a request. Functions that return int print any error and return an exit status. */
#ifndef CLI_INPUT_SERVICE_H
#define CLI_INPUT_SERVICE_H

#include "cli/cli.h"
#include "model/spec/address.h"

struct service_operand {
    char name[HOST_NAME_LEN_MAX + 1];  /* the service */
    char label[HOST_NAME_LEN_MAX + 1]; /* the tag or instance ID in front of the service, or "" */
    bool is_dns_name;                  /* if false, `name` is the operand itself */
};

/* Splits "[all.|peers.][LABEL.]SERVICE.DOMAIN" or "_SERVICE._tcp.DOMAIN", with or without the final dot. Any other
 * text, and the exact name of a registered service, is taken as a service name, which is not validated. */
int service_operand_parse(struct cli *cli, const char *text, struct service_operand *out);
/* Splits a name without its domain, such as v1.web. Returns false, and leaves `out` as it is, unless that service has
 * instances. */
bool service_operand_split(const struct cli *cli, const char *text, struct service_operand *out);
/* For a command that applies to a whole service: replaces a DNS name in `text` with the shorter name of its service.
 * Rejects the name of a tag or an instance. */
int service_operand_shorten(struct cli *cli, char *text);
/* Asks the server whether a service with exactly this name has instances. Returns false after any error. */
bool service_is_registered(const struct cli *cli, const char *name);
/* Like name_remove_domain, for any of the domains in the reply to INFO. */
bool service_remove_domain(char *name, const char *info);

#endif
