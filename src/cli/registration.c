/* Converts command line options to REGISTER arguments. The server validates their values. */
#include "cli/registration.h"

#include <string.h>

#include "spec/check_spec.h"

#define RENEW_TIMEOUT_DEFAULT "10"

/* Returns true for a valid check that decides health rather than a tag. The server reports an invalid check later. */
static bool is_health_check(const char *text)
{
    char strings[CHECK_STRINGS_MAX];
    struct check_spec spec;
    return check_spec_parse(text, strings, &spec, NULL) == 0 && !spec.has_tag;
}

int registration_option(const struct cli *cli, struct registration *r, const struct arg_row *row, char *value)
{
    const struct attribute *a = &attribute_table[row->key - REGISTRATION_KEY(0)];
    char *equals = a->type == ATTR_MAP ? strchr(value, '=') : NULL;
    if (a->type == ATTR_MAP && (equals == NULL || equals == value))
        return cli_usage(cli, "invalid --%s \"%s\": expected %s", row->name, value, row->value);
    /* This option takes up to 3 arguments, and registration_add_renew_timeout may add 2. */
    if (r->n_options + 3 + 2 > CLIENT_ARGS_MAX)
        return cli_usage(cli, "too many options");
    if (row->key == REGISTRATION_KEY(ATTRIBUTE_RENEW_TIMEOUT))
        r->renew_timeout = value;
    if (row->key == REGISTRATION_KEY(ATTRIBUTE_CHECK) && is_health_check(value))
        r->has_health_check = true;
    r->options[r->n_options++] = a->keyword;
    if (value != NULL)
        r->options[r->n_options++] = value;
    if (equals != NULL) {
        *equals = '\0';
        r->options[r->n_options++] = equals + 1;
    }
    return CLI_OK;
}

void registration_add_renew_timeout(struct registration *r)
{
    if (r->renew_timeout != NULL || r->has_health_check)
        return;
    r->renew_timeout = RENEW_TIMEOUT_DEFAULT;
    r->options[r->n_options++] = attribute_table[ATTRIBUTE_RENEW_TIMEOUT].keyword;
    r->options[r->n_options++] = r->renew_timeout;
}

size_t registration_argv(const struct registration *r, const char **argv)
{
    const char *const head[] = {"REGISTER", r->service, r->address, r->port};
    memcpy(argv, head, sizeof(head));
    memcpy(argv + 4, r->options, r->n_options * sizeof(*argv));
    return 4 + r->n_options;
}
