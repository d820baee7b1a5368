/* What a host's resolv.conf(5) and nsswitch.conf(5) make of a name, as the C library reads them. Pure. */
#ifndef CLI_DOCTOR_HOST_FILES_H
#define CLI_DOCTOR_HOST_FILES_H

#include <stdbool.h>
#include <stddef.h>

#define RESOLV_SERVERS_MAX  8
#define RESOLV_SERVERS_USED 3 /* the C library asks no more */
#define RESOLV_ADDRESS_MAX  64

struct resolv_conf {
    char servers[RESOLV_SERVERS_MAX][RESOLV_ADDRESS_MAX]; /* 127.0.0.1 if the file names none */
    size_t n_servers;
    char invalid[RESOLV_ADDRESS_MAX]; /* a server that is no address, "127.0.0.1:5300"; "": none */
    char search[1024];                /* " corp.example service.local " */
    unsigned ndots;
    bool is_of_networkmanager; /* who writes it anew */
};

/* Cuts `text`. */
void resolv_conf_read(char *text, struct resolv_conf *out);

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
