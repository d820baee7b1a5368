/* Determines which module of nsswitch.conf(5) resolves a name. Performs no I/O. */
#ifndef CLI_DOCTOR_HOST_FILES_H
#define CLI_DOCTOR_HOST_FILES_H

#include <stdbool.h>

/* The outcome of evaluating the `hosts:` line of nsswitch.conf for a name. */
struct nss_result {
    enum nss_outcome {
        NSS_DNS,     /* the lookup reaches the name servers in resolv.conf */
        NSS_RESOLVE, /* the lookup goes to systemd-resolved, regardless of resolv.conf */
        NSS_STOPPED, /* `module` or its action ends the lookup before DNS */
        NSS_NO_DNS,  /* no module queries DNS */
    } outcome;
    char module[32];
    char slow_module[32]; /* an earlier mDNS module that delays the lookup, or "" */
};

struct nss_lookup {
    const char *name;        /* the name to resolve, such as "web.service.local" */
    const char *hostname;    /* this machine's host name */
    const char *mdns_allow;  /* the contents of /etc/mdns.allow, or NULL if there is no such file */
    bool is_resolved_active; /* systemd-resolved is running */
};

/* Evaluates the contents of nsswitch.conf for a lookup. Modifies `text`. */
void nss_evaluate(char *text, const struct nss_lookup *q, struct nss_result *out);

#endif
