/* Checks, for `rollcall doctor`, that the host's local resolver responds and routes the right domains. The checks of
 * the host's own files are left to `rollcall resolver check`, so that the two commands agree. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/doctor.h"

#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/text/ascii.h"
#include "dns/resolv_conf.h"

#define REMEDY_INDENT "  "

/* Compares the domains in these rows of INFO with the text of RESOLVER_ROUTES. `enable` omits a domain that the
 * servers refuse to forward for this host. */
static void check_routes(struct doctor *d, const char *routes, const char *rows)
{
    char domain[DOCTOR_NAME_MAX], line[DOCTOR_NAME_MAX + sizeof("\ndomain \n")];
    for (unsigned i = 0; server_info_row(buf_cstr(&d->info), rows, i, domain, sizeof(domain)); i++) {
        snprintf(line, sizeof(line), "\ndomain %s\n", domain);
        bool has_route = strcasestr(routes, line) != NULL;
        bool needs_route = !doctor_is_prohibited(d, (struct dns_query){.name = domain, .type = DNS_SOA});
        if (has_route == needs_route)
            continue;
        buf_puts(&d->advice, "Run `sudo rollcall resolver enable` again.\n");
        if (has_route)
            doctor_report(d, DOCTOR_ERROR, "the local resolver sends the domain %s to servers that refuse it", domain);
        else
            doctor_report(d, DOCTOR_WARNING, "the local resolver does not send the domain %s to the servers", domain);
    }
}

/* Reports each line "error: PROBLEM" or "warning: PROBLEM" with the indented remedy that follows it. Any other line is
 * a message of a check that could not run. */
static void report_findings(struct doctor *d, char *text)
{
    char *rest = NULL;
    const char *line = strtok_r(text, "\n", &rest);
    while (line != NULL) {
        const char *problem = line;
        while ((line = strtok_r(NULL, "\n", &rest)) != NULL && ascii_has_prefix(line, REMEDY_INDENT))
            buf_printf(&d->advice, "%s\n", line + strlen(REMEDY_INDENT));
        if (ascii_has_prefix(problem, "error: "))
            doctor_report(d, DOCTOR_ERROR, "%s", problem + strlen("error: "));
        else if (ascii_has_prefix(problem, "warning: "))
            doctor_report(d, DOCTOR_WARNING, "%s", problem + strlen("warning: "));
        else
            doctor_report(d, DOCTOR_WARNING, "cannot repeat a check of `rollcall resolver enable`: %s", problem);
    }
}

static void repeat_checks_of_enable(struct doctor *d)
{
    struct buf output = {0};
    FILE *f = popen("/proc/$PPID/exe resolver check 2>&1 </dev/null", "re");
    if (f != NULL && file_read_fd(fileno(f), &output) == 0) {
        buf_cstr(&output);
        report_findings(d, (char *)output.data);
    } else {
        doctor_report(d, DOCTOR_WARNING, "cannot run `rollcall resolver check`");
    }
    if (f != NULL)
        pclose(f);
    buf_fini(&output);
}

void doctor_local_resolver(struct doctor *d)
{
    char text[DOCTOR_FILE_MAX];
    const size_t n_before = d->n_findings;
    if (!doctor_read(d, RESOLVER_ADDRESSES, text))
        return;
    text[strcspn(text, " \n")] = '\0';
    if (!doctor_is_rollcalld(d, text)) {
        buf_puts(&d->advice,
                 "See `sudo journalctl -u rollcall-resolver`, and run `sudo rollcall resolver enable` again.\n");
        doctor_report(d, DOCTOR_WARNING, "the local resolver does not respond on %s, so lookups are slow or fail",
                      text);
    }

    bool is_checked = d->root[0] == '\0' && doctor_read(d, RESOLVER_ROUTES, text);
    if (is_checked) {
        check_routes(d, text, "domain_");
        check_routes(d, text, "forwarded_domain_");
        repeat_checks_of_enable(d);
    }

    d->has_resolver_advice = d->n_findings > n_before;
    if (is_checked && !d->has_resolver_advice)
        doctor_report(d, DOCTOR_OK, "the local resolver suits this host%s",
                      geteuid() == 0 ? "" : "; only root can check the firewall and the containers' networks");
}
