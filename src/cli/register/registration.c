/* Converts command line options to REGISTER arguments. The server validates their values. */
#include "cli/register/registration.h"

#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/ascii.h"
#include "base/text/number.h"
#include "cli/json.h"
#include "cli/register/loopback_check.h"
#include "client/cmdline/screen.h"
#include "client/own_address.h"
#include "control/health/io/port_check.h"
#include "model/spec/spec.h"

const char *registration_ttl(const char *text)
{
    return strcmp(text, "permanent") == 0 ? "0" : text;
}

int registration_option(const struct cli *cli, struct registration *r, const struct arg_row *row, char *value)
{
    /* This option takes up to 3 arguments, a UDP port may add 3, and registration_add_renew_timeout 2. */
    if (r->n_options + 3 + 3 + 2 > CLIENT_ARGS_MAX)
        return cli_usage(cli, "too many options");

    const struct attribute *a = &attribute_table[row->key - REGISTRATION_KEY(0)];
    char *equals = a->type == ATTR_MAP ? strchr(value, '=') : NULL;
    if (a->type == ATTR_MAP && (equals == NULL || equals == value))
        return cli_usage(cli, "invalid --%s \"%s\": expected %s", row->name, value, row->value);
    if (row->key == REGISTRATION_KEY(ATTRIBUTE_CHECK) && ascii_has_prefix(value, CHECK_DELEGATED))
        return cli_usage(cli, "invalid --check: only `rollcall agent` runs checks on this host; omit \"%s\"",
                         CHECK_DELEGATED);

    if (row->key == REGISTRATION_KEY(ATTRIBUTE_HOLDER)) {
        if (strlen(value) > HOLDER_MAX)
            return cli_usage(cli, "invalid --holder: expected at most %d bytes", HOLDER_MAX);
        r->holder = value;
        return CLI_OK;
    }

    r->options[r->n_options++] = a->keyword;
    if (row->key == REGISTRATION_KEY(ATTRIBUTE_TTL))
        r->options[r->n_options++] = registration_ttl(value);
    else if (value != NULL)
        r->options[r->n_options++] = value;
    if (equals != NULL) {
        *equals = '\0';
        r->options[r->n_options++] = equals + 1;
    }

    struct err e;
    if (port_check_verify_option(registration_meta(r, PORT_CHECK_KEY), &e) != 0)
        return cli_usage(cli, "%s", e.text);
    return CLI_OK;
}

void registration_set_service(struct registration *r, char *name)
{
    char *last_dot = strrchr(name, '.');
    bool is_absolute = last_dot != strchr(name, '.') && last_dot[1] == '\0';
    if (is_absolute)
        *last_dot = '\0';
    r->service = name;
}

/* Compares pointers, because a value can have the text of a keyword. */
static bool is_keyword_at(const struct registration *r, size_t i, enum attribute_id id)
{
    return r->options[i] == attribute_table[id].keyword;
}

const char *registration_value(const struct registration *r, enum attribute_id id)
{
    for (size_t i = 0; i < r->n_options; i++)
        if (is_keyword_at(r, i, id))
            return r->options[i + 1];
    return NULL;
}

const char *registration_meta(const struct registration *r, const char *key)
{
    for (size_t i = 0; i < r->n_options; i++)
        if (is_keyword_at(r, i, ATTRIBUTE_META) && strcmp(r->options[i + 1], key) == 0)
            return r->options[i + 2];
    return NULL;
}

/* Sets r->is_udp, and turns the protocol of the port into the named port MAIN_UDP_PORT. */
static void split_protocol(struct registration *r)
{
    const char *given = r->port;
    char as_udp[PORT_TEXT_SIZE];
    r->port = port_without_protocol(given, r->port_number);
    snprintf(as_udp, sizeof(as_udp), "%.5s/udp", r->port);
    for (size_t i = 0; i < r->n_options; i++)
        if (is_keyword_at(r, i, ATTRIBUTE_PORT) && strcmp(r->options[i + 2], as_udp) == 0)
            r->is_udp = true;
    if (r->is_udp || !port_is_udp(given))
        return;
    r->is_udp = true;
    r->options[r->n_options++] = attribute_table[ATTRIBUTE_PORT].keyword;
    r->options[r->n_options++] = MAIN_UDP_PORT;
    r->options[r->n_options++] = given;
}

int registration_set_endpoint(const struct cli *cli, struct registration *r, const char *address, const char *port)
{
    if (address == NULL && port != NULL && !number_is_digits(port_without_protocol(port, r->port_number))) {
        address = port;
        port = NULL;
    }

    r->address = address;
    r->port = port;
    if (address != NULL && endpoint_parse(address, &r->endpoint)) {
        bool has_port = r->endpoint.port[0] != '\0';
        if (has_port && port != NULL && strcmp(port, r->endpoint.port) != 0)
            return cli_usage(cli, "unexpected \"%s\": %s already has a port", port, address);
        if (has_port)
            r->port = r->endpoint.port;
        bool is_only_port = has_port && r->endpoint.address[0] == '\0';
        r->address = is_only_port ? NULL : r->endpoint.address;
    }
    r->has_default_address = r->address == NULL;

    if (r->port != NULL) {
        split_protocol(r);
        return CLI_OK;
    }
    if (address != NULL && strchr(address, '/') != NULL)
        return cli_usage(cli, "invalid address \"%s\": expected ADDRESS:PORT, such as 10.0.0.5:8080 or :53/udp",
                         address);
    return cli_usage(cli, "missing port: expected a number, as in 10.0.0.5:8080 or [2001:db8::5]:8080");
}

bool registration_has_address_as_service(const struct registration *r)
{
    return address_is_ip(r->service) && (r->address == NULL || !address_is_ip(r->address));
}

void registration_describe(const struct registration *r, const struct reply *reply, bool is_json, enum registered_as as,
                           struct buf *out)
{
    const char *id = reply_text(&reply->items[0], "");
    long long lease_s = reply->items[1].number;

    if (is_json) {
        struct json j = json_line(out);
        if (as != REGISTERED_ONCE)
            json_text(&j, "event", "registered");
        json_text(&j, "service", r->service);
        json_text(&j, "id", id);
        json_int(&j, "lease_s", lease_s);
        json_int(&j, "revision", reply->items[2].number);
        json_line_end(&j);
        return;
    }

    buf_puts(out, as == REGISTERED_AGAIN ? "registered again: " : "registered ");
    screen_text(out, r->service);
    buf_putc(out, ' ');
    screen_text(out, id);
    if (lease_s > 0)
        buf_printf(out, ", lease %llds\n", lease_s);
    else
        buf_puts(out, ", permanent\n");
}

uint32_t registration_renew_timeout_s(const struct registration *r)
{
    char seconds[DURATION_TEXT_MAX];
    const char *text = cstr_or_empty(registration_value(r, ATTRIBUTE_RENEW_TIMEOUT));
    text = attribute_in_seconds(&attribute_table[ATTRIBUTE_RENEW_TIMEOUT], text, seconds);
    return (uint32_t)number_or(text, UINT32_MAX, 0);
}

bool registration_url_note(const char *service, char out[URL_NOTE_MAX])
{
    char hyphenated[SERVICE_NAME_MAX + 1];
    if (strchr(service, '_') == NULL || service_name_check(service, NULL) != 0 || !service_name_is_in_dns(service))
        return false;
    snprintf(out, URL_NOTE_MAX,
             "in URLs, write %s as %s, which also resolves; some HTTP servers and clients reject underscores", service,
             label_fold(service, hyphenated));
    return true;
}

void registration_comment_on_name(const struct registration *r, bool is_json)
{
    char note[URL_NOTE_MAX];
    if (!is_json && registration_url_note(r->service, note)) /* `run --json` writes its events to stderr. */
        cli_fail(CLI_OK, "note: %s", note);
    if (!service_name_is_in_dns(r->service))
        cli_fail(CLI_OK, "warning: %s will not resolve, because DNS does not serve a service name with a dot",
                 r->service);
}

/* Parses the next valid check from the option at *at into `out` and `strings`. Returns false if there is none. */
static bool next_check(const struct registration *r, size_t *at, char strings[CHECK_STRINGS_MAX],
                       struct check_spec *out)
{
    while (*at < r->n_options) {
        size_t i = (*at)++;
        if (is_keyword_at(r, i, ATTRIBUTE_CHECK) && check_spec_parse(r->options[i + 1], strings, out, NULL) == 0)
            return true;
    }
    return false;
}

enum port_cover registration_port_cover(const struct registration *r)
{
    char strings[CHECK_STRINGS_MAX];
    struct check_spec check;
    uint16_t port = (uint16_t)number_or(r->port, UINT16_MAX, 0);
    enum port_cover cover = PORT_UNCOVERED;
    for (size_t at = 0; next_check(r, &at, strings, &check);)
        cover = MAX(cover, check_port_cover(&check, r->address, port));
    return cover;
}

/* Parses the first check of localhost into `out` and `strings`. Returns false if there is none. */
static bool find_loopback_check(const struct registration *r, char strings[CHECK_STRINGS_MAX], struct check_spec *out)
{
    for (size_t at = 0; next_check(r, &at, strings, out);)
        if (loopback_check_is_literal(out))
            return true;
    return false;
}

bool registration_has_loopback_check(const struct registration *r)
{
    char strings[CHECK_STRINGS_MAX];
    struct check_spec check;
    return find_loopback_check(r, strings, &check);
}

void registration_comment_on_checks(const struct registration *r, const struct client *c)
{
    char strings[CHECK_STRINGS_MAX], server[CLIENT_ADDRESS_MAX];
    struct check_spec check;
    if (!find_loopback_check(r, strings, &check))
        return;
    client_server_address(c, server);
    /* The default address of a local server is its own, even if that is translated (NAT). */
    if (!r->has_default_address || !own_address_is_local(server))
        (void)loopback_check_warn(c, r->service, r->address, &check);
}

void registration_add_renew_timeout(struct registration *r)
{
    if (registration_value(r, ATTRIBUTE_RENEW_TIMEOUT) != NULL)
        return;
    r->options[r->n_options++] = attribute_table[ATTRIBUTE_RENEW_TIMEOUT].keyword;
    r->options[r->n_options++] = RENEW_TIMEOUT_DEFAULT;
}

size_t registration_argv(const struct registration *r, const char *holder, const char **argv)
{
    const char *const head[] = {"REGISTER", r->service, r->address, r->port};
    memcpy(argv, head, sizeof(head));
    size_t argc = 4;
    for (size_t i = 0; i < r->n_options; i++)
        if (r->is_unready && is_keyword_at(r, i, ATTRIBUTE_CHECK))
            i++; /* Skips its value too. */
        else
            argv[argc++] = r->options[i];
    if (r->is_unready) {
        argv[argc++] = attribute_table[ATTRIBUTE_CHECK].keyword;
        argv[argc++] = CHECK_UNREADY;
    }
    if (*cstr_or_empty(r->default_id) != '\0' && registration_value(r, ATTRIBUTE_ID) == NULL) {
        argv[argc++] = attribute_table[ATTRIBUTE_ID].keyword;
        argv[argc++] = r->default_id;
    }
    if (holder != NULL) {
        argv[argc++] = attribute_table[ATTRIBUTE_HOLDER].keyword;
        argv[argc++] = holder;
    }
    return argc;
}
