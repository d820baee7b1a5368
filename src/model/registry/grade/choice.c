#include "model/registry/grade/choice.h"

bool name_needs_priority(const struct name_tally *tally)
{
    return tally->n[GRADE_UP] > 0 && tally->n[GRADE_UP] < tally->n[GRADE_DOUBTFUL];
}

struct name_choice name_choose(const struct name_tally *tally)
{
    /* If most instances are doubtful, the likely cause is overload or something that they share, and the rest could not
     * take their traffic. But they must not turn those that are up into standbys. */
    if (name_needs_priority(tally))
        return (struct name_choice){.worst = GRADE_DOUBTFUL, .min_priority = tally->up_priority};
    for (enum grade grade = GRADE_UP; grade < GRADE_DOWN; grade++)
        if (tally->n[grade] > 0)
            return (struct name_choice){.worst = grade};
    return (struct name_choice){.worst = GRADE_UP};
}

bool name_would_have(struct name_tally tally, enum grade counted, enum grade grade, uint16_t priority)
{
    name_count(&tally, counted, -1);
    name_count(&tally, grade, 1);
    return grade == GRADE_UP || name_has(name_choose(&tally), grade, priority);
}
