/* Prints the findings of `rollcall doctor` as text or JSON, and provides the helpers that its checks share. Each
 * finding is printed immediately, so that a slow check does not delay earlier results. */
#include "config.h" /* _GNU_SOURCE */

#include "base/minmax.h"
#include "cli/doctor/doctor.h"

#include <arpa/inet.h>
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/must.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/text/host_port.h"
#include "base/text/number.h"
#include "cli/json.h"
#include "client/cmdline/screen.h"

#define TEXT_MAX    1024
#define ALERTS_MAX  3
#define STATE_WIDTH 8
#define CHECK_WIDTH 11
#define FILE_INDENT 4 /* additional indentation of the lines to put into a file */

static const char *const state_names[] = {"ok", "warning", "error"};

/* ── findings ── */

/* The other snippets configure resolvers, which may run on any host. */
static bool is_for_this_host(const char *snippet)
{
    return strcmp(snippet, "resolv") == 0 || strcmp(snippet, "resolved") == 0 || strcmp(snippet, "networkmanager") == 0;
}

void doctor_advise(struct doctor *d, const char *snippet)
{
    char config[PATH_MAX], search[DOCTOR_SEARCH_MAX];
    struct snippet_server nodes[DOCTOR_NODES_MAX];
    const struct snippet_values v = {.domain = d->domain,
                                     .search = search,
                                     .servers = nodes,
                                     .n_servers = doctor_find_nodes(d, is_for_this_host(snippet), nodes),
                                     .config = config};
    struct buf text = {0};
    doctor_safe_search_list(d, search);
    doctor_config_path(d, config);
    must(snippet_find(snippet, &text));
    snippet_fill(buf_cstr(&text), &v, &d->advice);
    buf_fini(&text);
}

bool doctor_is_dev(struct doctor *d)
{
    return server_info_number(buf_cstr(&d->info), "dev") == 1;
}

void doctor_config_path(struct doctor *d, char out[PATH_MAX])
{
    doctor_info(d, "config_file", out, PATH_MAX);
    if (out[0] == '\0')
        strcpy(out, doctor_is_dev(d) ? "rollcalld.conf" : ROLLCALL_CONFIG);
}

void doctor_advise_config(struct doctor *d, const char *action)
{
    char path[PATH_MAX];
    bool is_reported = doctor_info(d, "config_file", path, sizeof(path));
    bool has_no_file = is_reported && path[0] == '\0'; /* a new file requires a restart */
    doctor_config_path(d, path);
    buf_printf(&d->advice, "# File: %s\n# Then: ", path);
    if (doctor_is_dev(d))
        buf_printf(&d->advice, "rollcalld --dev --config %s\n", path);
    else
        buf_printf(&d->advice, "sudo systemctl %s rollcalld\n", has_no_file ? "restart" : action);
}

void doctor_advise_resolver(struct doctor *d, const char *more)
{
    if (!doctor_is_dev(d) || !d->is_server_local) {
        buf_printf(&d->advice, "Run `sudo rollcall resolver enable`%s\n", more);
        return;
    }

    /* That command needs an installation, and the host should not come to depend on a trial. */
    buf_reset(&d->advice);
    buf_printf(&d->advice,
               "# Then: dig @%s -p %s %s\n"
               "Programs do not use a --dev server, so query it directly. For them, install rollcall, start it\n"
               "without --dev, and run `rollcall doctor` again.\n",
               d->address, d->port, d->service[0] != '\0' ? d->service : d->domain);
}

void doctor_advise_listen(struct doctor *d, const char *address)
{
    char list[DOCTOR_LISTEN_MAX];
    doctor_info(d, "dns_listen", list, sizeof(list));
    doctor_advise_config(d, "restart");
    buf_puts(&d->advice, "[dns]\nlisten = ");
    if (list[0] != '\0')
        buf_printf(&d->advice, "%s, ", list);
    if (strchr(address, ':') != NULL)
        buf_printf(&d->advice, "[%s]:53\n", address);
    else
        buf_printf(&d->advice, "%s:53\n", address);
}

void doctor_advise_allow(struct doctor *d, const char *section, const char *others)
{
    char local[CLIENT_ADDRESS_MAX];
    struct client c = {.fd = client_connect(d->address, d->port, d->cli->client.timeout_ms, NULL)};
    client_local_address(&c, local);
    if (c.fd >= 0)
        close(c.fd);
    doctor_advise_config(d, "reload");
    buf_printf(&d->advice, "# Add this host to the networks that are already allowed.\n[%s]\nallow = %s", section,
               others);
    struct ip_endpoint source = {.is_v6 = true};
    if (doctor_is_loopback(local) || inet_pton(AF_INET6, local, source.address) != 1) {
        buf_printf(&d->advice, "%s\n", local);
        return;
    }
    memset(source.address + 8, 0, 8); /* Queries may come from temporary addresses in this network (RFC 8981). */
    buf_printf(&d->advice, "%s/64\n", ip_endpoint_address(&source, local));
}

/* Appends a finding as the next element of the JSON array, with the advice in `fix` and any table of shares. */
static void write_json(const struct doctor *d, enum doctor_state state, const char *message, const struct snippet *fix,
                       struct buf *out)
{
    buf_puts(out, d->n_findings > 0 ? ",\n " : " ");
    struct json j = json_line(out);
    json_text(&j, "check", d->check);
    json_text(&j, "state", state_names[state]);
    json_text(&j, "message", message);
    if (d->shares != NULL)
        shares_write_json(d->shares, &j);
    if (fix->file != NULL)
        json_text(&j, "file", fix->file);
    if (fix->lines[0] != '\0')
        json_text(&j, fix->file != NULL ? "lines" : "advice", fix->lines);
    if (fix->command != NULL)
        json_text(&j, "command", fix->command);
    json_close(&j, '}');
}

/* Appends the lines with an indentation, which empty lines do not get. */
static void write_indented(const char *lines, int indent, struct buf *out)
{
    while (*lines != '\0') {
        int len = (int)strcspn(lines, "\n");
        if (len > 0)
            buf_printf(out, "%*s%.*s", indent, "", len, lines);
        buf_putc(out, '\n');
        lines += len;
        if (*lines == '\n')
            lines++;
    }
}

/* Appends a finding as a line with its state, check and message, followed by any table of shares and the advice. */
static void write_text(const struct doctor *d, enum doctor_state state, const char *message, const struct snippet *fix,
                       struct buf *out)
{
    const char *color = "";
    if (screen_has_color())
        color = screen_color(state_names[state]);
    buf_printf(out, "%s%-*s", color, STATE_WIDTH, state_names[state]);
    if (color[0] != '\0')
        buf_puts(out, SCREEN_RESET);
    buf_printf(out, " %-*s ", CHECK_WIDTH, d->check);
    screen_text(out, message);
    buf_putc(out, '\n');
    if (d->shares != NULL)
        shares_write_text(d->shares, STATE_WIDTH, out);

    const int indent = STATE_WIDTH + 1;
    if (fix->file != NULL) {
        buf_printf(out, "%*sin %s:\n", indent, "", fix->file);
        write_indented(fix->lines, indent + FILE_INDENT, out);
    } else {
        write_indented(fix->lines, indent, out);
    }
    if (fix->command != NULL)
        buf_printf(out, "%*s%s: %s\n", indent, "", fix->file != NULL ? "then" : "run", fix->command);
}

void doctor_report(struct doctor *d, enum doctor_state state, const char *fmt, ...)
{
    char message[TEXT_MAX];
    va_list args;
    va_start(args, fmt);
    vsnprintf(message, sizeof(message), fmt, args);
    va_end(args);

    struct snippet fix = {.lines = ""};
    buf_cstr(&d->advice); /* terminates the data */
    if (d->advice.len > 0)
        snippet_split((char *)d->advice.data, &fix);

    struct buf out = {0};
    if (d->cli->is_json)
        write_json(d, state, message, &fix, &out);
    else
        write_text(d, state, message, &fix, &out);
    if (!screen_print(&out))
        d->has_output_failed = true;
    buf_fini(&out);

    buf_reset(&d->advice);
    d->n_findings++;
    d->worst = MAX(d->worst, state);
}

void doctor_repeat_alerts(struct doctor *d, const char *word)
{
    struct reply alerts = {.type = REPLY_NULL};
    unsigned n_found = 0;
    if (d->info.len > 0)
        cli_fetch_optional(d->cli, "ALERTS", NULL, &alerts);

    for (size_t i = 0; i < alerts.n; i++) {
        const struct reply *alert = &alerts.items[i];
        const char *subject = reply_field_text(alert, "id", "");
        bool is_about_rollcall = reply_field_text(alert, "service", NULL) == NULL;
        if (!is_about_rollcall || strstr(subject, word) == NULL || ++n_found > ALERTS_MAX)
            continue;
        bool is_critical = strcmp(reply_field_text(alert, "severity", ""), "critical") == 0;
        doctor_report(d, is_critical ? DOCTOR_ERROR : DOCTOR_WARNING, "%s: %s", subject,
                      reply_field_text(alert, "reason", "?"));
    }
    if (n_found > ALERTS_MAX)
        doctor_report(d, DOCTOR_WARNING, "`rollcall alerts` shows %u more", n_found - ALERTS_MAX);
    reply_fini(&alerts);
}

bool doctor_info(struct doctor *d, const char *name, char *out, size_t cap)
{
    return server_info_field(buf_cstr(&d->info), name, out, cap);
}

/* ── system files and sockets ── */

bool doctor_can_access(const struct doctor *d, const char *path, int mode)
{
    char full[PATH_MAX];
    snprintf(full, sizeof(full), "%s%s", d->root, path);
    return access(full, mode) == 0;
}

FILE *doctor_open(const struct doctor *d, const char *path)
{
    char full[PATH_MAX];
    snprintf(full, sizeof(full), "%s%s", d->root, path);
    return fopen(full, "re");
}

bool doctor_read(const struct doctor *d, const char *path, char out[DOCTOR_FILE_MAX])
{
    char full[PATH_MAX];
    snprintf(full, sizeof(full), "%s%s", d->root, path);
    return file_read_start(full, 0, out, DOCTOR_FILE_MAX) >= 0;
}

bool doctor_read_identity(const struct doctor *d, struct cluster_identity *out)
{
    char text[DOCTOR_FILE_MAX];
    doctor_read(d, CLUSTER_DIR "/identity", text);
    return sscanf(text, "%*s %63s %63s %63s", out->name, out->role, out->address) == 3;
}

bool doctor_is_listening(const struct doctor *d, const char *path)
{
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    int len = snprintf(address.sun_path, sizeof(address.sun_path), "%s%s", d->root, path);
    if ((size_t)len >= sizeof(address.sun_path))
        return false;
    int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
    if (fd < 0)
        return false;
    int rc = connect(fd, (const struct sockaddr *)&address, sizeof(address));
    bool is_listening = rc == 0 || errno == EAGAIN; /* EAGAIN: full backlog */
    close(fd);
    return is_listening;
}

/* ── DNS queries ── */

int doctor_query(const struct doctor *d, struct dns_query q, struct dns_response *out, struct err *e)
{
    if (q.address == NULL) {
        q.address = d->address;
        q.port = d->port;
    } else if (q.port == NULL) {
        q.port = "53";
    }
    if (q.class == 0)
        q.class = DNS_IN;
    q.timeout_ms = d->cli->client.timeout_ms;
    return dns_query(&q, out, e);
}

bool doctor_is_prohibited(const struct doctor *d, struct dns_query q)
{
    struct dns_response r;
    if (doctor_query(d, q, &r, NULL) != 0)
        return false;
    bool is_prohibited = r.ede == EDE_PROHIBITED;
    dns_response_fini(&r);
    return is_prohibited;
}

void doctor_reason(struct dns_response *r, char out[DOCTOR_NAME_MAX])
{
    static const char ede_other[] = "0 (";
    const char *reason = buf_cstr(&r->reason);
    if (ascii_has_prefix(reason, ede_other)) { /* For EDE 0 (Other), only the text is informative. */
        const char *text = reason + strlen(ede_other);
        cstr_copy_until(out, DOCTOR_NAME_MAX, text, ")");
    } else if (reason[0] != '\0') {
        snprintf(out, DOCTOR_NAME_MAX, "%s, EDE %s", r->status, reason);
    } else {
        snprintf(out, DOCTOR_NAME_MAX, "%s", r->status);
    }
}

/* Maps the code of an Extended DNS Error to an error code. */
static int code_of(int ede)
{
    switch (ede) {
    case EDE_PROHIBITED:
        return ERR_NOAUTH;
    case EDE_NOT_READY:
        return ERR_UNAVAILABLE;
    default:
        return ERR_NOTFOUND;
    }
}

bool doctor_resolves_domain(const struct doctor *d, const char *address, struct err *cause)
{
    struct dns_response r;
    if (doctor_query(d, (struct dns_query){.address = address, .name = d->domain, .type = DNS_SOA}, &r, cause) != 0)
        return false;
    char *primary = dns_response_find(&r, DNS_SOA, DNS_IN);
    bool has_soa = primary != NULL;
    free(primary);
    char reason[DOCTOR_NAME_MAX];
    doctor_reason(&r, reason);
    if (!has_soa)
        err_set(cause, code_of(r.ede), "%s", reason);
    dns_response_fini(&r);
    return has_soa;
}

void doctor_query_version(const struct doctor *d, const char *address, char out[DOCTOR_NAME_MAX])
{
    const struct dns_query q = {.address = address, .name = "version.bind", .type = DNS_TXT, .class = DNS_CH};
    struct dns_response r;
    out[0] = '\0';
    if (doctor_query(d, q, &r, NULL) != 0)
        return;
    char *quoted = dns_response_find(&r, DNS_TXT, DNS_CH);
    if (quoted != NULL)
        cstr_copy_until(out, DOCTOR_NAME_MAX, quoted + 1, "\"");
    free(quoted);
    dns_response_fini(&r);
}

bool doctor_is_rollcalld(const struct doctor *d, const char *address)
{
    char program[DOCTOR_NAME_MAX];
    doctor_query_version(d, address, program);
    return ascii_has_prefix(program, "rollcall");
}

bool doctor_is_loopback(const char *address)
{
    return ascii_has_prefix(address, "127.") || strcmp(address, "::1") == 0;
}

bool doctor_split_address(const char *text, char host[CLIENT_ADDRESS_MAX], char port[DOCTOR_PORT_MAX])
{
    struct host_port parts;
    if (!host_port_split(text, "53", &parts) || strlen(parts.host) >= CLIENT_ADDRESS_MAX)
        return false;
    if (!number_parse_u16(parts.port, 0, &(uint16_t){0}))
        return false;
    strcpy(host, parts.host);
    strcpy(port, parts.port);
    parts.host[strcspn(parts.host, "%")] = '\0'; /* An IPv6 address may have a scope. */
    return inet_pton(strchr(host, ':') != NULL ? AF_INET6 : AF_INET, parts.host, &(struct in6_addr){0}) == 1;
}
