/* Translates a service's `answer` and `max_answers` options into the rules for one A or AAAA RRset. Only
 * answer/ and publish/ use it. */
#ifndef NAMESERVER_ANSWER_POLICY_H
#define NAMESERVER_ANSWER_POLICY_H

#include "nameserver/answer/db/members.h"

/* The members with the lowest priority value that have an address of the queried type are active. The others are
 * standby. */
enum standby_rule {
    STANDBY_MIXED,   /* Priorities are ignored. */
    STANDBY_LAST,    /* Standby addresses follow the active ones. */
    STANDBY_OMITTED, /* Only active addresses are in the RRset. */
};

struct address_policy {
    enum standby_rule standby;
    uint32_t max_answers; /* Records per response, or 0 for no limit. */
    bool may_omit;        /* Records that do not fit are left out without TC. */
    bool is_balanced;     /* The records are selected for each client (nameserver/answer/db/balance.h). */
};

/* Returns true if the A and AAAA responses of a service, tag or named port have only the active members. */
bool policy_omits_standby(enum answer_mode mode);
/* Returns the policy of a service, tag or named port whose RRset has the members that pass `filter`. ANSWER_AUTO counts
 * as ANSWER_BALANCED if their weights ask for that. */
struct address_policy policy_of_service(const struct member_list *list, struct member_filter filter);
/* Returns the policy of all.NAME and peers.NAME, whose responses have every address. */
struct address_policy policy_of_complete_name(const struct member_list *list);
/* Returns the policy of an instance name. It is not balanced, because all its addresses lead to the same instance. */
struct address_policy policy_of_instance(const struct member_list *list);

#endif
