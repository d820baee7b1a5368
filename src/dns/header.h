/* Reads and changes the header of a DNS message (RFC 1035 section 4.1.1), which must have DNS_HEADER_LEN bytes. */
#ifndef DNS_HEADER_H
#define DNS_HEADER_H

#include "dns/wire.h"

/* Offsets of the 16-bit fields that follow the message ID. */
enum { DNS_FLAGS_AT = 2, DNS_QDCOUNT_AT = 4, DNS_ANCOUNT_AT = 6, DNS_NSCOUNT_AT = 8, DNS_ARCOUNT_AT = 10 };

static inline uint16_t dns_flags(const uint8_t *packet) /* Includes the opcode and the RCODE. */
{
    return wire_get16(packet + DNS_FLAGS_AT);
}

static inline bool dns_has_flag(const uint8_t *packet, uint16_t flag)
{
    return (dns_flags(packet) & flag) != 0;
}

static inline void dns_set_flags(uint8_t *packet, uint16_t flags) /* Leaves the other flags as they are. */
{
    wire_put16(packet + DNS_FLAGS_AT, dns_flags(packet) | flags);
}

static inline void dns_clear_flags(uint8_t *packet, uint16_t flags)
{
    wire_put16(packet + DNS_FLAGS_AT, dns_flags(packet) & (uint16_t)~flags);
}

static inline uint16_t dns_rcode(const uint8_t *packet) /* Without the extended bits of the OPT record. */
{
    return dns_flags(packet) & DNS_RCODE_MASK;
}

static inline uint16_t dns_question_count(const uint8_t *packet)
{
    return wire_get16(packet + DNS_QDCOUNT_AT);
}

static inline uint16_t dns_answer_count(const uint8_t *packet)
{
    return wire_get16(packet + DNS_ANCOUNT_AT);
}

static inline uint16_t dns_authority_count(const uint8_t *packet)
{
    return wire_get16(packet + DNS_NSCOUNT_AT);
}

static inline uint16_t dns_additional_count(const uint8_t *packet)
{
    return wire_get16(packet + DNS_ARCOUNT_AT);
}

static inline uint32_t dns_record_count(const uint8_t *packet) /* The records of all three sections. */
{
    return (uint32_t)dns_answer_count(packet) + dns_authority_count(packet) + dns_additional_count(packet);
}

#endif
