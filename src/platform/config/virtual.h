/* The option [service NAME] virtual; see docs/design/virtual.md. */
#ifndef PLATFORM_CONFIG_VIRTUAL_H
#define PLATFORM_CONFIG_VIRTUAL_H

#include "platform/config/option.h"

/* Parses a list of [TAG=]ADDRESS:PORT into a struct config_service, which must have its name. */
extern const struct option_type option_virtual;

/* Returns ERR_BADARG if the section's service has a virtual address that it or an earlier service has already. */
int config_virtual_verify(const struct ini_section *s, const struct config *c, struct err *e) MUST_CHECK;

#endif
