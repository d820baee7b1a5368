#include "cli/input/service.h"

#include <string.h>
#include <strings.h>

#include "client/server_info.h"
#include "model/spec/spec.h"

bool service_is_registered(const struct cli *cli, const char *name)
{
    struct pager instances;
    cli_list(cli, (const char *const[]){"LIST", name}, 2, &instances);
    bool is_registered = instances.first.n + instances.n_unread > 0;
    connection_finish(cli, &instances);
    return is_registered;
}

bool service_remove_domain(char *name, const char *info)
{
    char domain[HOST_NAME_LEN_MAX + 1];
    for (unsigned i = 0; server_info_row(info, "domain_", i, domain, sizeof(domain)); i++)
        if (name_remove_domain(name, domain))
            return true;
    return false;
}

/* Splits a name without its domain, which is modified, into the service and the label. */
static void split_relative(char *name, struct service_operand *out)
{
    char *dot = strchr(name, '.');
    if (dot != NULL && label_is_reserved(name))
        name = dot + 1;
    const char *service = name;
    const char *label = "";
    dot = strrchr(name, '.');
    if (dot != NULL) {
        *dot = '\0';
        service = dot + 1;
        label = name;
    }

    bool is_srv_name = service[0] == '_' && label[0] == '_'; /* _SERVICE._tcp or _SERVICE._TAG (RFC 2782) */
    if (is_srv_name) {
        bool is_protocol = strcasecmp(service, "_tcp") == 0 || strcasecmp(service, "_udp") == 0;
        label = is_protocol ? "" : service + 1;
        service = name + 1;
    }
    strcpy(out->name, service);
    strcpy(out->label, label);
}

int service_operand_parse(struct cli *cli, const char *text, struct service_operand *out)
{
    char relative[sizeof(out->name)];
    struct reply info;
    *out = (struct service_operand){.is_dns_name = false};
    if (strlen(text) >= sizeof(relative))
        return cli_usage(cli, "the name \"%.40s...\" is too long", text);
    strcpy(out->name, text);
    if (strchr(text, '.') == NULL)
        return CLI_OK;

    int status = cli_request(cli, (const char *const[]){"INFO", "dns"}, 2, REPLY_TEXT, &info);
    if (status != CLI_OK)
        return status;
    strcpy(relative, text);
    /* A service can have such a name if it is older than the domain. */
    out->is_dns_name = service_remove_domain(relative, info.text) && !service_is_registered(cli, text);
    reply_fini(&info);
    if (out->is_dns_name)
        split_relative(relative, out);
    return CLI_OK;
}

bool service_operand_split(const struct cli *cli, const char *text, struct service_operand *out)
{
    struct service_operand split = {.is_dns_name = true};
    char relative[sizeof(split.name)];
    if (strlen(text) >= sizeof(relative) || address_is_ip(text))
        return false;
    split_relative(strcpy(relative, text), &split);
    if (stored_service_name_check(split.name, NULL) != 0 || !service_is_registered(cli, split.name))
        return false;
    *out = split;
    return true;
}

int service_operand_shorten(struct cli *cli, char *text)
{
    struct service_operand service;
    int status = service_operand_parse(cli, text, &service);
    if (status != CLI_OK)
        return status;
    if (service.label[0] != '\0')
        return cli_usage(cli, "%s names only a tag or an instance; for the whole service, use \"%s\"", text,
                         service.name);
    strcpy(text, service.name);
    return CLI_OK;
}
