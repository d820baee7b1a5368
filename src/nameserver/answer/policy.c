/* Translates the answer mode of a service into rules for its A and AAAA records.
 * "Complete responses" in docs/design/query-path.md explains the modes. */
#include "nameserver/answer/policy.h"

#define BALANCED_ANSWERS 8 /* The default of max_answers for balanced responses. */

/* Returns the rules for an address RRset under an `answer` mode. `max_answers` is the service's option, which is 0 if
 * it is not set. */
static struct address_policy policy_of_mode(enum answer_mode mode, uint32_t max_answers)
{
    switch (mode) {
    case ANSWER_AUTO:
        return (struct address_policy){.standby = STANDBY_OMITTED, .max_answers = max_answers, .may_omit = true};
    case ANSWER_ALL:
        return (struct address_policy){.standby = STANDBY_MIXED, .max_answers = max_answers};
    case ANSWER_ONE:
        return (struct address_policy){.standby = STANDBY_MIXED, .max_answers = 1, .is_balanced = true};
    case ANSWER_BALANCED:
        break;
    }
    if (max_answers == 0)
        max_answers = BALANCED_ANSWERS;
    return (struct address_policy){.standby = STANDBY_OMITTED, .max_answers = max_answers, .is_balanced = true};
}

bool policy_omits_standby(enum answer_mode mode)
{
    return policy_of_mode(mode, 0).standby == STANDBY_OMITTED;
}

struct address_policy policy_of_service(const struct member_list *list, struct member_filter filter)
{
    enum answer_mode mode = list->answer;
    if (mode == ANSWER_AUTO && member_list_is_weighted(list, filter))
        mode = ANSWER_BALANCED;
    return policy_of_mode(mode, list->max_answers);
}

struct address_policy policy_of_complete_name(const struct member_list *list)
{
    if (policy_omits_standby(list->answer))
        return (struct address_policy){.standby = STANDBY_LAST};
    return (struct address_policy){.standby = STANDBY_MIXED};
}

struct address_policy policy_of_instance(const struct member_list *list)
{
    struct address_policy policy = policy_of_mode(list->answer, list->max_answers);
    policy.is_balanced = false;
    return policy;
}
