/* Packs what the server's SYNs have found at each address of an instance into one word, which is part of its stored
 * evidence. control/health/syn_scheduler.h sends them, and rollcall-health(7) has the rules.
 *
 *     bits 0 to 23    a syn_result for each address, in the order of its address_set
 *     bits 24 to 31   for a host name, a hash of those addresses, because each node resolves it for itself */
#ifndef MODEL_REGISTRY_SYN_RESULTS_H
#define MODEL_REGISTRY_SYN_RESULTS_H

#include <stdbool.h>
#include <stdint.h>

#define SYN_ADDRESSES_MAX 8 /* A host name with more gets no SYNs. */
#define SYN_RESULT_BITS   3
#define SYN_HASH_SHIFT    (SYN_ADDRESSES_MAX * SYN_RESULT_BITS)

enum syn_result {
    SYN_UNKNOWN,  /* It has never accepted, and that says nothing. */
    SYN_ACCEPTED, /* The next two follow only after this. */
    SYN_REFUSED,
    SYN_SILENT,
    SYN_UNOPENED, /* It has never accepted, and refuses although its service uses TCP. */
    N_SYN_RESULTS
};
extern const char *const syn_result_names[N_SYN_RESULTS]; /* for the stores and for programs */

static inline bool syn_is_failure(enum syn_result result)
{
    return result > SYN_ACCEPTED;
}

static inline bool syn_has_accepted(enum syn_result result)
{
    return result != SYN_UNKNOWN && result != SYN_UNOPENED;
}

enum syn_result syns_get(uint32_t syns, unsigned address);
uint32_t syns_set(uint32_t syns, unsigned address, enum syn_result result);
/* Returns a bit for each address with this result. */
unsigned syns_with(uint32_t syns, enum syn_result result);
/* Returns a bit for each address that fails while another one accepts. It then leaves alone. */
unsigned syns_omitted(uint32_t syns);
/* Returns the failure of the whole instance, or SYN_UNKNOWN if an address accepts or none has failed. A refusal counts
 * before silence. */
enum syn_result syns_failure(uint32_t syns);
/* Returns why an address with this failure is out, for people. */
const char *syn_failure_text(enum syn_result failure);

#define SYNS_TEXT_SIZE (SYN_ADDRESSES_MAX * sizeof("accepted") + sizeof("@255"))
/* Writes text such as "accepted+refused@17", which omits the unknown results at the end. `syns` must not be 0. */
void syns_format(uint32_t syns, char out[SYNS_TEXT_SIZE]);
uint32_t syns_parse(const char *text); /* Returns 0 for invalid text. */

#endif
