/* A model of how clients order the addresses of one family (RFC 6724 section 6). It shares no code with the server. */
#ifndef TESTS_UNIT_NAMESERVER_ANSWER_SORTERS_H
#define TESTS_UNIT_NAMESERVER_ANSWER_SORTERS_H

#include <stdbool.h>
#include <stdint.h>

struct ip {
    uint8_t bytes[16];
    unsigned len, prefix; /* Length in bytes, and prefix length in bits. */
};

struct ip ip_parse(const char *text); /* Parses ADDRESS or ADDRESS/PREFIX. */

struct sorter_host {
    struct ip interfaces[8]; /* The first one of each family has the default route. */
    unsigned n;
};

enum sorter {
    SORTER_GLIBC,    /* Compares IPv4 prefixes only within the source's subnet. Java and Node use it. */
    SORTER_MUSL,     /* Does not sort unless there is an IPv6 address, and then compares all prefixes in full. */
    SORTER_GO,       /* Compares only IPv6 prefixes, and only their first 64 bits. */
    SORTER_RESOLVED, /* systemd-resolved separates link-local addresses from the others. */
    SORTERS
};

/* Returns the sort key of a destination. The client connects to the first address with the highest key. */
unsigned sorter_key(enum sorter sorter, const struct sorter_host *host, const struct ip *to, bool has_v6);

#endif
