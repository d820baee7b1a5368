/* The shared settings (config/shared.h) as a setting of the kind SETTING_CONFIG. There is only one, so a change of
 * several options is atomic. The registry reads only its first line, which is a comment to the configuration loader:
 *
 *     # version 7
 *
 * Each change has the next version. A write is refused if the version is not newer than the stored one, because its
 * text was then derived from older settings, and may carry their secrets. */
#ifndef REGISTRY_SETTING_SHARED_CONFIG_H
#define REGISTRY_SETTING_SHARED_CONFIG_H

#include <stdint.h>

#include "registry/setting/setting.h"

#define SHARED_CONFIG_KEY    "shared"
#define SHARED_CONFIG_HEADER "# version " /* followed by a number from 1 and a newline */

struct registry;

/* Validates an untrusted setting, and gets its version, which is 0 for a deletion. Returns 0 or ERR_FORMAT. */
int shared_config_decode(const struct registry_setting *s, uint64_t *version, struct err *e) MUST_CHECK;
/* Returns the shared settings, valid until the next step, and sets their version. Returns NULL and sets the version to
 * 0 if there are none. */
const struct registry_setting *registry_shared_config(const struct registry *r, uint64_t *version);

#endif
