#include "config.h"
#include "agent/io/options.h"

#include <limits.h>
#include <string.h>

#include "base/text/cstr.h"
#include "model/spec/address.h"
#include "platform/config/ini.h"
#include "platform/config/option.h"

#define SERVICES_DEFAULT "/etc/rollcall/services.d"

#define AT(member) offsetof(struct agent_options, member)

static const struct option file_rows[] = {
    {"agent", "services", &option_path, AT(services), .value = SERVICES_DEFAULT, .max = PATH_BYTES},
    {"agent", "address", &option_address, .offset = AT(address), .max = HOST_NAME_LEN_MAX},
    {"agent", "engine", &option_texts, AT(engines), .count_offset = AT(n_engines), .max = PATH_BYTES},
    {"agent", "compose", &option_yesno, .offset = AT(compose)},
    {"agent", "image_labels", &option_yesno, .offset = AT(image_labels)},
    {"agent", "routable_only", &option_yesno, .offset = AT(routable_only)},
    {"agent", "script_user", &option_text, .offset = AT(script_user), .max = LOGIN_NAME_MAX},
};

/* Only notes where the fault is, because --services may replace the value. */
static int note_empty_services(const struct ini_section *s, struct config *c, struct err *e)
{
    struct agent_options *o = s->values;
    if (cstr_is_empty(o->services))
        ini_error(s, "services", &o->empty_services, "expected a directory; remove the line to use " SERVICES_DEFAULT);
    return 0;
}

static const struct config_section section = {"agent", OPTIONS(file_rows), .size = sizeof(struct agent_options),
                                              .finish = note_empty_services};

enum {
    OPT_SERVICES = 1,
    OPT_ADDRESS,
    OPT_ENGINE,
    OPT_COMPOSE,
    OPT_IMAGE_LABELS,
    OPT_ROUTABLE,
    OPT_SCRIPT_USER,
    OPT_DRY_RUN
};

static const struct arg_row flag_rows[] = {
    {OPT_SERVICES, 0, "services", "DIR", "directory of service files (default: " SERVICES_DEFAULT ")"},
    {OPT_ADDRESS, 0, "address", "ADDRESS", "address of this host (default: the one that reaches the server)"},
    {OPT_ENGINE, 0, "engine", "SOCKET|none", "socket of a container engine; repeatable (default: Docker and Podman)"},
    {OPT_COMPOSE, 0, "compose", NULL, "register every Compose service under its name"},
    {OPT_IMAGE_LABELS, 0, "image-labels", NULL, "accept labels that a container inherits from its image"},
    {OPT_ROUTABLE, 0, "routable-only", NULL, "register a container's bridge address only if a label asks for it"},
    {OPT_SCRIPT_USER, 0, "script-user", "USER", "user who runs script checks (default: nobody)"},
    {OPT_DRY_RUN, 0, "dry-run", NULL, "print what would be registered, and exit"},
    {0},
};

static const struct cli_command command = {
    .name = "agent",
    .usage = "[OPTIONS]",
    .summary = "keep this host's service files and containers registered",
    .details = "The agent runs the health checks itself, and follows changes. After SIGTERM, its instances stay\n"
               "registered for a restart; SIGINT deregisters them. Each option but --dry-run is also a key of\n"
               "[agent] in client.conf.\n"
               "See rollcall-agent(8).\n",
    .example = "--dry-run",
    .options = flag_rows,
};

static int parse_flags(struct cli *cli, struct args *a, struct agent_options *flags)
{
    for (const struct arg_row *row; (row = cli_next_option(cli, a)) != NULL;) {
        switch (row->key) {
        case OPT_SERVICES:
            flags->services = a->value;
            break;
        case OPT_ADDRESS:
            flags->address = a->value;
            break;
        case OPT_ENGINE:
            if (flags->n_engines == CONFIG_LIST_MAX)
                return cli_usage(cli, "more than %d engines", CONFIG_LIST_MAX);
            flags->engines[flags->n_engines++] = a->value;
            break;
        case OPT_COMPOSE:
            flags->compose = true;
            break;
        case OPT_IMAGE_LABELS:
            flags->image_labels = true;
            break;
        case OPT_ROUTABLE:
            flags->routable_only = true;
            break;
        case OPT_SCRIPT_USER:
            flags->script_user = a->value;
            break;
        default:
            flags->is_dry_run = true;
        }
    }
    return cli_check_operands(cli, a, 0, 0);
}

static void apply_flags(struct agent_options *o, const struct agent_options *flags)
{
    if (flags->services != NULL)
        o->services = flags->services;
    if (flags->address != NULL)
        o->address = flags->address;
    if (flags->script_user != NULL)
        o->script_user = flags->script_user;
    if (flags->n_engines > 0) {
        memcpy(o->engines, flags->engines, sizeof(o->engines));
        o->n_engines = flags->n_engines;
    }
    o->compose |= flags->compose;
    o->image_labels |= flags->image_labels;
    o->routable_only |= flags->routable_only;
    o->is_dry_run = flags->is_dry_run;
}

static int validate(const struct cli *cli, struct agent_options *o)
{
    struct address address;
    struct err e;
    if (o->services == NULL)
        return cli_fail(CLI_USAGE, "%s", o->empty_services.text);
    if (o->services[0] == '\0')
        return cli_usage(cli, "--services: expected a directory");
    o->has_named_services = strcmp(o->services, SERVICES_DEFAULT) != 0;
    if (o->address != NULL && address_parse(o->address, &address, &e) != 0)
        return cli_usage(cli, "--address: %s", e.text);
    for (size_t i = 0; i < o->n_engines; i++)
        o->has_no_engine |= strcmp(o->engines[i], "none") == 0;
    if (o->has_no_engine && o->n_engines > 1)
        return cli_usage(cli, "the engine \"none\" excludes other engines");
    if (o->has_no_engine)
        o->n_engines = 0;
    if (cli->is_json && !o->is_dry_run)
        return cli_usage(cli, "--json needs --dry-run");
    return CLI_OK;
}

int agent_options_parse(struct cli *cli, int argc, char **argv, struct agent_options *out)
{
    struct agent_options flags = {.n_engines = 0};
    struct args a;
    cli->command = &command;
    cli->settings.section = &section;
    cli->settings.section_values = out;
    args_init(&a, argc, argv, flag_rows);
    int status = parse_flags(cli, &a, &flags);
    if (status != CLI_OK)
        return status;
    apply_flags(out, &flags);
    return validate(cli, out);
}
