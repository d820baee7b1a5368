/* Determines which module of nsswitch.conf(5) resolves a name. Performs no I/O. */
#ifndef CLI_DOCTOR_HOST_FILES_H
#define CLI_DOCTOR_HOST_FILES_H

#include <stdbool.h>
#include <stddef.h>

/* The outcome of evaluating the `hosts:` line of nsswitch.conf for a name. */
struct hosts_path {
    enum hosts_end {
        HOSTS_DNS,     /* the lookup reaches the name servers in resolv.conf */
        HOSTS_RESOLVE, /* the lookup goes to systemd-resolved, regardless of resolv.conf */
        HOSTS_STOPPED, /* `module` or its action ends the lookup before DNS */
        HOSTS_NOBODY,  /* no module queries DNS */
    } end;
    char module[32];
    char slow[32]; /* an earlier mDNS module that delays the lookup, or "" */
};

struct hosts_question {
    const char *name;        /* the name to resolve, such as "web.service.local" */
    const char *own_name;    /* this machine's host name */
    bool is_resolved_active; /* systemd-resolved is running */
};

/* Evaluates the contents of nsswitch.conf for a lookup. Modifies `text`. */
void hosts_path_find(char *text, const struct hosts_question *q, struct hosts_path *out);

#endif
