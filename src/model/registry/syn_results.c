#include "model/registry/syn_results.h"

#include <stdio.h>
#include <string.h>

#include "base/text/number.h"

#define RESULT_MASK  ((1U << SYN_RESULT_BITS) - 1)
#define RESULTS_MASK ((1U << SYN_HASH_SHIFT) - 1)

const char *const syn_result_names[N_SYN_RESULTS] = {"unknown", "accepted", "refused", "silent", "unopened"};

enum syn_result syns_get(uint32_t syns, unsigned address)
{
    return (enum syn_result)(syns >> (address * SYN_RESULT_BITS) & RESULT_MASK);
}

uint32_t syns_set(uint32_t syns, unsigned address, enum syn_result result)
{
    unsigned shift = address * SYN_RESULT_BITS;
    syns = (syns & ~(RESULT_MASK << shift)) | (uint32_t)result << shift;
    return (syns & RESULTS_MASK) != 0 ? syns : 0; /* A hash without results would be written to the store. */
}

unsigned syns_with(uint32_t syns, enum syn_result result)
{
    unsigned bits = 0;
    for (unsigned address = 0; address < SYN_ADDRESSES_MAX; address++)
        if (syns_get(syns, address) == result)
            bits |= 1U << address;
    return bits;
}

unsigned syns_omitted(uint32_t syns)
{
    bool has_several_results = (syns & RESULTS_MASK) > RESULT_MASK;
    if (!has_several_results || syns_with(syns, SYN_ACCEPTED) == 0)
        return 0;
    return syns_with(syns, SYN_REFUSED) | syns_with(syns, SYN_SILENT) | syns_with(syns, SYN_UNOPENED);
}

enum syn_result syns_failure(uint32_t syns)
{
    if (syns == 0 || syns_with(syns, SYN_ACCEPTED) != 0)
        return SYN_UNKNOWN;
    if (syns_with(syns, SYN_REFUSED) != 0)
        return SYN_REFUSED;
    if (syns_with(syns, SYN_SILENT) != 0) /* An address that has never been open says less about the program. */
        return SYN_SILENT;
    return SYN_UNOPENED;
}

const char *syn_failure_text(enum syn_result failure)
{
    if (failure == SYN_REFUSED)
        return "its port has begun to refuse the server: the program has stopped, or a firewall sends resets";
    if (failure == SYN_SILENT)
        return "its port has stopped replying to the server: the host is down, or a firewall now hides it";
    return "its port refuses the server, unlike another of its service; for UDP, a cold standby, a firewall or a "
           "redirect, set rollcall-port-check=no";
}

/* ── text ── */

void syns_format(uint32_t syns, char out[SYNS_TEXT_SIZE])
{
    char *end = stpcpy(out, syn_result_names[syns_get(syns, 0)]);
    for (uint32_t rest = (syns & RESULTS_MASK) >> SYN_RESULT_BITS; rest != 0; rest >>= SYN_RESULT_BITS) {
        *end++ = '+';
        end = stpcpy(end, syn_result_names[syns_get(rest, 0)]);
    }
    if (syns > RESULTS_MASK)
        sprintf(end, "@%u", (unsigned)(syns >> SYN_HASH_SHIFT));
}

/* Returns N_SYN_RESULTS for an unknown name. */
static enum syn_result parse_result(const char *name, size_t len)
{
    for (enum syn_result result = SYN_UNKNOWN; result < N_SYN_RESULTS; result++)
        if (strlen(syn_result_names[result]) == len && memcmp(name, syn_result_names[result], len) == 0)
            return result;
    return N_SYN_RESULTS;
}

uint32_t syns_parse(const char *text)
{
    uint32_t syns = 0;
    for (unsigned address = 0; address < SYN_ADDRESSES_MAX; address++) {
        size_t len = strcspn(text, "+@");
        enum syn_result result = parse_result(text, len);
        if (result == N_SYN_RESULTS)
            return 0;
        syns = syns_set(syns, address, result);
        if (text[len] == '+') {
            text += len + 1;
            continue;
        }
        uint8_t hash = text[len] == '@' ? (uint8_t)number_at_start(text + len + 1) : 0;
        return syns != 0 ? syns | (uint32_t)hash << SYN_HASH_SHIFT : 0;
    }
    return 0;
}
