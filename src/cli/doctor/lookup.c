/* The end-to-end check. A child process calls getaddrinfo, as an application would, and is killed on timeout. The
 * result must agree with the server's response. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <errno.h>
#include <fcntl.h>
#include <netdb.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/io/clock.h"

/* Three samples should fit in the shortest TTL, so that they see at most one change in a cache. */
#define SAMPLE_MS  250
#define SAMPLE_MIN 100
#define SAMPLE_MAX 1000

/* ── lookup through libc ── */

bool doctor_needs_sample(const struct doctor *d, unsigned n, uint64_t start_ms)
{
    return n < SAMPLE_MAX && clock_mono_ms() - start_ms < (n < SAMPLE_MIN ? d->cli->client.timeout_ms : SAMPLE_MS);
}

/* Runs in the child. Writes one address per line to `fd`, or '!' followed by an error message. */
static void look_up(const char *name, bool is_first_only, int fd)
{
    const struct addrinfo hints = {.ai_socktype = SOCK_STREAM};
    struct addrinfo *found = NULL;
    char text[NI_MAXHOST];
    int failure = getaddrinfo(name, NULL, &hints, &found);
    if (failure != 0)
        dprintf(fd, "!%s\n", gai_strerror(failure));
    for (const struct addrinfo *at = found; at != NULL; at = is_first_only ? NULL : at->ai_next)
        if (getnameinfo(at->ai_addr, at->ai_addrlen, text, sizeof(text), NULL, 0, NI_NUMERICHOST) == 0)
            dprintf(fd, "%s\n", text);
    if (failure == 0)
        freeaddrinfo(found);
}

static void read_lines(int fd, uint64_t end_ms, struct buf *out)
{
    struct pollfd p = {.fd = fd, .events = POLLIN};
    for (;;) {
        uint64_t now = clock_mono_ms();
        char chunk[1024];
        int n = poll(&p, 1, now < end_ms ? (int)(end_ms - now) : 0);
        ssize_t len = n > 0 ? read(fd, chunk, sizeof(chunk)) : -1;
        if (len > 0)
            buf_append(out, chunk, (size_t)len);
        else if (n == 0)
            buf_puts(out, "!timed out\n");
        if (n == 0 || len == 0 || (len < 0 && errno != EINTR))
            return;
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
    if (pid == 0) {
        for (unsigned n = 0; n == 0 || (is_sample && doctor_needs_sample(d, n, start_ms)); n++)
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

/* Appends the addresses of the name, over TCP to avoid truncation. A balanced response omits some, which all.NAME
 * supplies, or SRV if the name is an alias. `reason` explains an empty result. */
static void query_server(const struct doctor *d, struct buf *out, char reason[DOCTOR_NAME_MAX])
{
    static const uint16_t types[] = {DNS_A, DNS_AAAA, DNS_SRV, DNS_A, DNS_AAAA};
    char complete[DOCTOR_NAME_MAX + 4];
    bool fits = snprintf(complete, sizeof(complete), "all.%s", d->service) < DNS_NAME_MAX - 1;
    buf_putc(out, '\n');
    for (size_t i = 0; i < sizeof(types) / sizeof(types[0]); i++) {
        struct dns_response r;
        struct err e = {.code = 0};
        const char *name = i < 2 && fits ? complete : d->service;
        if (doctor_query(d, (struct dns_query){.name = name, .type = types[i], .is_tcp = true}, &r, &e) != 0) {
            snprintf(reason, DOCTOR_NAME_MAX, "%s", e.text);
            return;
        }
        dns_response_addresses(&r, out);
        doctor_reason(&r, reason);
        dns_response_fini(&r);
    }
}

/* Appends one address per line, splitting pairs such as "10.0.0.1,2001:db8::1". */
static void add_addresses(const struct reply *r, struct buf *out)
{
    for (const char *at = r != NULL && r->type == REPLY_TEXT ? r->text : NULL; at != NULL; at = strchr(at, ',')) {
        at += *at == ',';
        buf_printf(out, "%.*s\n", (int)strcspn(at, ","), at);
    }
    for (size_t i = 0; r != NULL && r->type == REPLY_LIST && i < r->n; i++)
        add_addresses(&r->items[i], out);
}

const char *doctor_service_label(const struct doctor *d, char buffer[DOCTOR_NAME_MAX])
{
    snprintf(buffer, DOCTOR_NAME_MAX, "%.*s", (int)(strlen(d->service) - strlen(d->domain) - 1), d->service);
    const char *dot = strrchr(buffer, '.');
    return dot != NULL ? dot + 1 : buffer;
}

/* Accepts the address of every served instance. An intermediate resolver may be in another region and therefore receive
 * different instances than this host does. */
static void add_served(const struct doctor *d, struct buf *expected)
{
    static const char *const fields[] = {"address", "resolved", "region_addresses"};
    char name[DOCTOR_NAME_MAX];
    struct client c;
    struct reply list = {.type = REPLY_NULL};
    if (d->info.len == 0)
        return; /* only DNS is available, as with --dns */
    const char *argv[3];
    client_init(&c, &d->cli->client);
    if (client_open(&c, NULL) == 0 &&
        client_call(&c, argv, client_list_request(doctor_service_label(d, name), argv), &list, NULL) == 0) {
        for (size_t i = 0; list.type == REPLY_LIST && i < list.n; i++)
            for (size_t k = 0; reply_field_is_true(&list.items[i], "served") && k < sizeof(fields) / sizeof(fields[0]);
                 k++)
                add_addresses(reply_field(&list.items[i], fields[k]), expected);
        reply_fini(&list);
    }
    client_close(&c);
}

/* During spillover, each response covers one random region. Without LIST, only further queries reveal the others. */
static bool is_served(const struct doctor *d, const char *address, struct buf *expected)
{
    char line[NI_MAXHOST + 2], reason[DOCTOR_NAME_MAX];
    uint64_t start_ms = clock_mono_ms();
    snprintf(line, sizeof(line), "\n%s\n", address);
    for (unsigned n = 0; strstr(buf_cstr(expected), line) == NULL; n++) {
        if (d->info.len > 0 || n == SAMPLE_MIN || !doctor_needs_sample(d, n, start_ms))
            return false;
        query_server(d, expected, reason);
    }
    return true;
}

/* Returns the first line that is not a served address, or NULL. Modifies `lines`. */
static const char *find_unexpected(const struct doctor *d, char *lines, struct buf *expected)
{
    char *rest = NULL;
    for (const char *address = strtok_r(lines, "\n", &rest); address != NULL; address = strtok_r(NULL, "\n", &rest))
        if (address[0] == '!' || !is_served(d, address, expected))
            return address;
    return NULL;
}

/* ── comparison ── */

/* Resolves a name through libc and reports the result. A short name such as "web" needs a search list, which is
 * optional, so its failure is only a warning. */
static bool check_lookup(struct doctor *d, const char *name, struct buf *expected, bool is_short)
{
    enum doctor_state severity = is_short ? DOCTOR_WARNING : DOCTOR_ERROR;
    struct buf resolved;
    doctor_resolve(d, name, false, &resolved);
    buf_putc(&resolved, '\n');
    (void)buf_cstr(&resolved);
    const char *unexpected = resolved.failed ? "!out of memory" : find_unexpected(d, (char *)resolved.data, expected);
    if (unexpected != NULL && is_short)
        doctor_advise_search(d);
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

void doctor_lookup(struct doctor *d)
{
    struct buf expected;
    char reason[DOCTOR_NAME_MAX];
    if (d->root[0] != '\0')
        return; /* libc would ignore --root and read this host's files */
    if (d->service[0] == '\0') {
        doctor_report(
            d, DOCTOR_WARNING,
            "lookup skipped: found no service with a healthy instance; run `rollcall doctor NAME` to test a name");
        return;
    }
    buf_init(&expected, 0);
    query_server(d, &expected, reason);
    if (expected.len <= 1) {
        int len = (int)(strlen(d->service) - strlen(d->domain) - 1);
        bool is_service = memchr(d->service, '.', (size_t)len) == NULL; /* not a tag or remote cluster name */
        buf_printf(&d->advice, "# Then: rollcall ls%s%.*s\n", is_service ? " " : "", is_service ? len : 0, d->service);
        doctor_report(d, DOCTOR_ERROR, "rollcalld has no address for %s: %s", d->service, reason);
    } else {
        add_served(d, &expected);
        d->is_name_resolved = check_lookup(d, d->service, &expected, false);
        if (d->is_name_resolved && d->requested_name != NULL && strchr(d->requested_name, '.') == NULL)
            (void)check_lookup(d, d->requested_name, &expected, true);
    }
    buf_fini(&expected);
}
