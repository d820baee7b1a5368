/* Keeps clients from losing their registrations while the server is too busy to read their renewals.
 *
 * A server that is behind cannot distinguish a silent client from one that is waiting for it. Such a *backlog*
 * therefore counts like the end of a pause, for a limited time. See "Backlogs" in docs/design/registry.md.
 *
 * Times are on the lease clock. */
#ifndef MODEL_REGISTRY_BACKLOG_H
#define MODEL_REGISTRY_BACKLOG_H

#include <stdbool.h>
#include <stdint.h>

struct instance;
struct registry;

/* Notes that the event loop has been keeping clients waiting ever since `since_ms`. */
void registry_note_busy_loop(struct registry *r, uint64_t since_ms, uint64_t now_ms);

/* Returns the time of the latest backlog that counts, or 0. None does if the instance's host has ignored a probe and
 * has shown no sign of life, as one that stays dead through a power-on. */
uint64_t instance_excused_ms(const struct instance *i);
/* Returns true for 5 s after a backlog. */
bool registry_has_backlog(const struct registry *r, uint64_t now_ms);
/* Likewise for 5 to 60 s, depending on how long the overload has lasted. Work that can wait should then leave the CPU
 * to the clients. */
bool registry_is_behind(const struct registry *r, uint64_t now_ms);
/* Returns true if this server is behind, and its clients could do no better at another node. */
bool registry_is_overloaded(const struct registry *r, uint64_t now_ms);
/* Returns for how long backlogs have been following each other, or 0 once the server has had none for 20 s. */
uint64_t registry_overload_ms(const struct registry *r, uint64_t now_ms);

#endif
