/* Maintains the SOA serial, which all domains share.
 *
 * The serial is the Unix time of the latest change in milliseconds, modulo 2^32 (RFC 1982). It therefore keeps growing
 * across restarts with any store, provided that it has not run ahead of the clock. To limit that, changes within one
 * millisecond share a serial unless a client has queried the SOA between them.
 *
 * A revision would not do: its low 32 bits can decrease at a restart, and it ignores zone files, options and the
 * addresses of host names. */
#include "nameserver/publish/private.h"

/* Serials that are more than 2^31 ms (24 days) apart compare wrongly, so an unchanged zone gets a new one weekly. */
#define REFRESH_MS (7 * 86400 * UINT64_C(1000))

/* Advances the serial's time after a change, or if it is REFRESH_MS old. It becomes the wall time, but never goes back,
 * and grows by at least 1 if a client has queried the SOA since the last change. */
static void advance_time(struct publisher *p, uint64_t wall_ms)
{
    if (!p->serial.is_outdated && wall_ms < p->serial.time_ms + REFRESH_MS)
        return;
    bool was_queried = atomic_exchange(&p->db->is_serial_used, false);
    if (was_queried)
        p->serial.time_ms++;
    p->serial.time_ms = MAX(p->serial.time_ms, wall_ms);
    p->serial.is_outdated = false;
}

void pub_serial_update(struct publisher *p, uint64_t mono_ms)
{
    uint64_t serial;
    if (p->serial.is_time) {
        advance_time(p, p->serial.offset_ms + mono_ms);
        serial = p->serial.time_ms;
    } else {
        serial = registry_revision(p->registry);
    }
    atomic_store_explicit(&p->db->serial, (uint32_t)serial, memory_order_relaxed);
}

void pub_serial_configure(struct publisher *p, const struct loop_time *clock, bool has_changed)
{
    p->serial.is_outdated |= has_changed;
    p->serial.is_time = clock != NULL;
    if (clock == NULL)
        return;
    p->serial.offset_ms = clock->wall_us / 1000 - clock->mono_ms;
    pub_serial_update(p, clock->mono_ms);
}
