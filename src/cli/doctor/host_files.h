/* Determines which module of nsswitch.conf(5) resolves a name. Performs no I/O. */
#ifndef CLI_DOCTOR_HOST_FILES_H
#define CLI_DOCTOR_HOST_FILES_H

#include <stdbool.h>
#include <stddef.h>

/* Who decides about a name, by the line `hosts:`. */
struct hosts_path {
    enum hosts_end {
        HOSTS_DNS,     /* the servers of resolv.conf */
        HOSTS_RESOLVE, /* systemd-resolved, whatever resolv.conf says */
        HOSTS_STOPPED, /* `module` and what stands behind it end the search */
        HOSTS_NOBODY,  /* there is no module that asks DNS */
    } end;
    char module[32];
    char slow[32]; /* a module before that asks the neighbours first, and waits; "": none */
};

struct hosts_question {
    const char *name;        /* "web.service.local" */
    const char *own_name;    /* the host's */
    bool is_resolved_active; /* systemd-resolved runs */
};

/* Cuts `text`. */
void hosts_path_find(char *text, const struct hosts_question *q, struct hosts_path *out);

#endif
