/* Says what a change of a setting has done, without any secret, for the log and the history. */
#ifndef MODEL_REGISTRY_SETTING_SUMMARY_H
#define MODEL_REGISTRY_SETTING_SUMMARY_H

#include "model/registry/effects.h"
#include "model/registry/setting/value.h"

#define SUMMARY_SECTIONS_MAX 256

struct setting_summary {
    const char *event; /* such as "token_granted" */
    union setting_value value;
    /* Those of a new or replaced token, or those that a grant has added. "" for any other change. */
    char rights[TOKEN_RIGHTS_MAX + 1];
    uint64_t version;                    /* of the shared settings, or 0 */
    char sections[SUMMARY_SECTIONS_MAX]; /* those that this version changes, such as "dns, notify ops", or "" */
};

void setting_summarize(const struct setting_change *x, struct setting_summary *out);

#endif
