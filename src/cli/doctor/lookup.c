/* Checks end to end that a program on this host can resolve a service name. A child process calls getaddrinfo, as an
 * application would, and is killed on timeout. The result must agree with the server's response. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <resolv.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/array.h"
#include "base/io/clock.h"
#include "base/xalloc.h"
#include "cli/input/service.h"
#include "dns/test_spelling.h"
#include "model/spec/spec.h"

/* Three samples should fit in the shortest TTL, so that they see at most one change in a cache. */
#define SAMPLE_MS  250
#define SAMPLE_MIN 100
#define SAMPLE_MAX 1000

/* ── lookup through libc ── */

bool doctor_should_keep_sampling(const struct doctor *d, unsigned n, uint64_t start_ms)
{
    uint64_t elapsed_ms = clock_mono_ms() - start_ms;
    if (n < SAMPLE_MIN)
        return elapsed_ms < d->cli->client.timeout_ms;
    return n < SAMPLE_MAX && elapsed_ms < SAMPLE_MS;
}

/* Runs in the child. Returns the name to look up so that the server recognizes a test. The mark belongs at the end of
 * the full name, so for a short name, the service domain in the search list gets it. */
static const char *spell_as_test(const struct doctor *d, const char *name)
{
    if (strchr(name, '.') != NULL) {
        char *copy = xstrdup(name);
        test_spelling_apply((uint8_t *)copy, strlen(copy));
        return copy;
    }

    char list[DOCTOR_SEARCH_MAX];
    doctor_search_list(d, list);
    char *domain = strcasestr(list, d->domain);
    if (domain == NULL)
        return name;
    for (; domain != NULL; domain = strcasestr(domain + 1, d->domain))
        test_spelling_apply((uint8_t *)domain, strlen(d->domain));
    setenv("LOCALDOMAIN", list + strspn(list, " "), true); /* glibc would take a leading space for the root domain. */
    (void)res_init();                                      /* The parent may have read the list already. */
    return name;
}

/* Runs in the child. Resolves the name with getaddrinfo, and writes its addresses (or only the first) to `fd`, one per
 * line, or '!' followed by an error message. */
static void look_up(const char *name, bool is_first_only, int fd)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    int failure = getaddrinfo(name, NULL, &hints, &found);
    if (failure != 0) {
        dprintf(fd, "!%s\n", gai_strerror(failure));
        return;
    }
    for (const struct addrinfo *at = found; at != NULL; at = at->ai_next) {
        char text[NI_MAXHOST];
        if (getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
            dprintf(fd, "%s\n", text);
        if (is_first_only)
            break;
    }
    freeaddrinfo(found);
}

/* Appends the child's output until it ends. At `end_ms`, appends an error line instead of waiting for more. */
static void read_lines(int fd, uint64_t end_ms, struct buf *out)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (;;) {
        int n_ready = poll(&p, 1, clock_left_ms(end_ms));
        if (n_ready == 0) {
            buf_puts(out, "!timed out\n");
            return;
        }
        char chunk[1024];
        ssize_t len = -1;
        if (n_ready > 0)
            len = read(fd, chunk, sizeof(chunk));
        if (len < 0 && errno == EINTR)
            continue;
        if (len <= 0)
            return;
        buf_append(out, chunk, (size_t)len);
    }
}

void doctor_resolve(const struct doctor *d, const char *name, bool is_sample, struct buf *out)
{
    int pipe_fds[2];
    buf_init(out, 0);
    if (pipe2(pipe_fds, O_CLOEXEC) != 0) {
        buf_printf(out, "!%s\n", strerror(errno));
        return;
    }

    uint64_t start_ms = clock_mono_ms();
    pid_t pid = fork();
    if (pid < 0)
        buf_printf(out, "!%s\n", strerror(errno));
    if (pid == 0) {
        name = spell_as_test(d, name);
        look_up(name, is_sample, pipe_fds[1]);
        for (unsigned n = 1; is_sample && doctor_should_keep_sampling(d, n, start_ms); n++)
            look_up(name, is_sample, pipe_fds[1]);
        _exit(0);
    }

    close(pipe_fds[1]);
    read_lines(pipe_fds[0], clock_mono_ms() + d->cli->client.timeout_ms, out);
    close(pipe_fds[0]);

    if (pid > 0) {
        kill(pid, SIGKILL);
        while (waitpid(pid, NULL, 0) < 0 && errno == EINTR)
            continue;
    }
}

/* ── lookup at the server ── */

/* Asks rollcalld for the addresses of d->service, over TCP to avoid truncation. Appends a newline and then one address
 * per line, with duplicates. A balanced response omits some, which all.NAME supplies, or SRV if the name is an alias.
 * Stops at a failed query; `reason` explains an empty result. */
static void query_server(const struct doctor *d, struct buf *out, char reason[DOCTOR_NAME_MAX])
{
    char all_name[DOCTOR_NAME_MAX + sizeof("all.")];
    int len = snprintf(all_name, sizeof(all_name), "all.%s", d->service);
    if (len >= DNS_NAME_MAX - 1) /* too long for a DNS name */
        strcpy(all_name, d->service);
    const struct dns_query queries[] = {
        {.name = all_name, .type = DNS_A, .is_tcp = true},      {.name = all_name, .type = DNS_AAAA, .is_tcp = true},
        {.name = d->service, .type = DNS_SRV, .is_tcp = true},  {.name = d->service, .type = DNS_A, .is_tcp = true},
        {.name = d->service, .type = DNS_AAAA, .is_tcp = true},
    };

    buf_putc(out, '\n');
    for (size_t i = 0; i < ARRAY_LEN(queries); i++) {
        struct dns_response r;
        struct err e = {.code = 0};
        if (doctor_query(d, queries[i], &r, &e) != 0) {
            snprintf(reason, DOCTOR_NAME_MAX, "%s", e.text);
            return;
        }
        dns_response_addresses(&r, out);
        doctor_reason(&r, reason);
        dns_response_fini(&r);
    }
}

/* Appends the strings of a reply or of its nested lists, one address per line. Splits pairs such as
 * "10.0.0.1,2001:db8::1". `r` may be NULL. */
static void add_addresses(const struct reply *r, struct buf *out)
{
    if (r == NULL)
        return;
    if (r->type == REPLY_TEXT) {
        for (const char *c = r->text; *c != '\0'; c++)
            buf_putc(out, *c == ',' ? '\n' : *c);
        buf_putc(out, '\n');
    } else if (r->type == REPLY_LIST) {
        for (size_t i = 0; i < r->n; i++)
            add_addresses(&r->items[i], out);
    }
}

const char *doctor_service_label(const struct doctor *d, char buffer[DOCTOR_NAME_MAX])
{
    size_t relative_len = strlen(d->service) - strlen(".") - strlen(d->domain);
    snprintf(buffer, DOCTOR_NAME_MAX, "%.*s", (int)relative_len, d->service);
    const char *dot = strrchr(buffer, '.');
    return dot != NULL ? dot + 1 : buffer;
}

/* Appends the addresses of all served instances to `expected`, one per line, if LIST is available. An intermediate
 * resolver may be in another region and therefore receive different instances than this host does. */
static void add_served(const struct doctor *d, struct buf *expected)
{
    if (d->info.len == 0)
        return; /* only DNS is available, as with --dns */
    char name[DOCTOR_NAME_MAX];
    struct pager list;
    cli_list_service(d->cli, doctor_service_label(d, name), false, &list);
    for (const struct reply *instance; (instance = pager_next(&list)) != NULL;) {
        if (!reply_field_is_true(instance, "served"))
            continue;
        add_addresses(reply_field(instance, "address"), expected);
        add_addresses(reply_field(instance, "resolved"), expected);
        add_addresses(reply_field(instance, "region_addresses"), expected);
    }
    connection_finish(d->cli, &list);
}

/* Returns true if rollcalld serves the address, that is, if it is a line of `expected`. If only DNS is available (no
 * INFO), first repeats the queries a limited number of times and adds their addresses to `expected`, because during
 * regional spillover each response covers only one random region. */
static bool confirm_served(const struct doctor *d, const char *address, struct buf *expected)
{
    char line[NI_MAXHOST + 2], reason[DOCTOR_NAME_MAX];
    uint64_t start_ms = clock_mono_ms();
    snprintf(line, sizeof(line), "\n%s\n", address);
    for (unsigned n = 0; strstr(buf_cstr(expected), line) == NULL; n++) {
        if (d->info.len > 0 || n == SAMPLE_MIN || !doctor_should_keep_sampling(d, n, start_ms))
            return false;
        query_server(d, expected, reason);
    }
    return true;
}

/* Returns the first line that is an error message or an address that rollcalld does not serve, or NULL. Modifies
 * `lines`, and may query the server and add to `expected`. */
static const char *find_unexpected(const struct doctor *d, char *lines, struct buf *expected)
{
    char *rest = NULL;
    for (const char *line = strtok_r(lines, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        if (line[0] == '!') /* an error message */
            return line;
        if (!confirm_served(d, line, expected))
            return line;
    }
    return NULL;
}

/* ── comparison ── */

/* Resolves a name through libc and reports the result. Returns true if that yields only addresses that rollcalld
 * serves, which `expected` lists. A short name such as "web" needs a search list, which is optional, so its failure is
 * only a warning. */
static bool check_lookup(struct doctor *d, const char *name, struct buf *expected, bool is_short)
{
    enum doctor_state severity = is_short ? DOCTOR_WARNING : DOCTOR_ERROR;
    struct buf resolved;
    doctor_resolve(d, name, false, &resolved);
    buf_putc(&resolved, '\n');
    buf_cstr(&resolved); /* terminates the data */
    const char *unexpected = find_unexpected(d, (char *)resolved.data, expected);
    if (unexpected == NULL)
        doctor_report(d, DOCTOR_OK, "the system resolver resolves %s: %s", name, (const char *)resolved.data);
    else if (unexpected[0] == '!')
        doctor_report(d, severity, "the system resolver cannot resolve %s: %s", name, unexpected + 1);
    else
        doctor_report(d, severity,
                      "the system resolver resolves %s to %s, an address that rollcalld does not serve for it", name,
                      unexpected);
    buf_fini(&resolved);
    return unexpected == NULL;
}

/* Looks up a name such as "web" if the host's search list should complete it, and otherwise says why it need not. */
static void check_short_name(struct doctor *d, struct buf *expected)
{
    if (doctor_searches_services(d))
        check_lookup(d, d->requested_name, expected, true);
    else
        doctor_report(d, DOCTOR_OK,
                      "programs need the full name %s; as a search domain, %s would let services capture other names",
                      d->service, d->domain);
}

/* DNS takes a service such as web.staging for the tag web of another, and so would `rollcall explain`. */
static void report_no_address(struct doctor *d, const char *reason)
{
    char name[DOCTOR_NAME_MAX], sentence[ERR_TEXT_MAX];
    doctor_service_label(d, name); /* The buffer has the whole name before the domain. */
    if (d->info.len > 0 && !service_name_is_in_dns(name) && service_is_registered(d->cli, name)) {
        doctor_report(d, DOCTOR_ERROR, "%s", service_name_explain_dot(name, sentence));
        return;
    }
    buf_printf(&d->advice, "# Then: rollcall explain %s\n", d->service);
    doctor_report(d, DOCTOR_ERROR, "rollcalld has no address for %s: %s", d->service, reason);
}

void doctor_lookup(struct doctor *d)
{
    struct buf expected = {0};
    char reason[DOCTOR_NAME_MAX];

    if (d->root[0] != '\0')
        return; /* libc would ignore --root and read this host's files */
    if (d->service[0] == '\0') {
        doctor_report(
            d, DOCTOR_WARNING,
            "lookup skipped: found no service with a healthy instance; run `rollcall doctor NAME` to test a name");
        return;
    }

    query_server(d, &expected, reason);
    if (expected.len <= strlen("\n")) {
        report_no_address(d, reason);
    } else {
        add_served(d, &expected);
        d->is_name_resolved = check_lookup(d, d->service, &expected, false);
        bool is_short_name = d->requested_name != NULL && strchr(d->requested_name, '.') == NULL;
        if (d->is_alias)
            check_lookup(d, d->requested_name, &expected, false);
        else if (d->is_name_resolved && is_short_name)
            check_short_name(d, &expected);
    }
    buf_fini(&expected);
}
