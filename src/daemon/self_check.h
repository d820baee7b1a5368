/* What is wrong with the registry itself, for the notices. Control thread only. */
#ifndef DAEMON_SELF_CHECK_H
#define DAEMON_SELF_CHECK_H

#include <stdbool.h>
#include <stdint.h>

struct server;

struct troubles {          /* times are mono_ms */
    uint64_t look_ms;      /* not before */
    bool is_behind;        /* there was a turn since */
    uint64_t read_ms;      /* when certificates are read again */
    uint64_t http_ends_us; /* the certificate of [http]; 0: there is none */
    uint64_t etcd_ends_us; /* that of [etcd], as last read */
};

/* At the end of each turn; and when there is work without an event. */
void troubles_turn(struct server *s);
uint64_t troubles_next_ms(const struct server *s);

#endif
