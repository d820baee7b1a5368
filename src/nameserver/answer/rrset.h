/* Encodes given instances (members) as an A, AAAA, SRV or TXT RRset. nameserver/answer/records.c decides which members
 * those are. Internal to answer/. */
#ifndef NAMESERVER_ANSWER_RRSET_H
#define NAMESERVER_ANSWER_RRSET_H

#include "nameserver/answer/policy.h"
#include "nameserver/answer/region.h"
#include "nameserver/answer/window.h"

#define SRV_FIXED 6 /* Bytes of SRV RDATA before the target: priority, weight and port. */

struct rrset_builder {
    struct answer_reader *reader;
    struct template_source *source;       /* Receives the records. It must be empty. */
    const struct member_name *name;       /* The queried service, tag or named port, or the instance's service. */
    const struct snapshot_domain *domain; /* The domain of the name, and of its targets. */
    struct member_view view;
    struct address_policy policy; /* Not used for SRV records. */
    const char *txt_meta;         /* [dns] txt_meta, for TXT records. */
    uint16_t type;
    uint32_t ttl_s;
    bool has_all_active; /* Output: the addresses ended at a standby member, so a larger sample would add none. */
};

/* Adds the A, AAAA or SRV RRset of the members, or the TXT RRset of the first one, and returns it. It may be empty. */
struct template_set_source *rrset_add(struct rrset_builder *b, const struct member_sample *sample);

#endif
