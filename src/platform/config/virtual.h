/* Parses and checks the option [service NAME] virtual, which gives a service fixed addresses; see "Virtual addresses"
 * in docs/design/host-setup.md. */
#ifndef PLATFORM_CONFIG_VIRTUAL_H
#define PLATFORM_CONFIG_VIRTUAL_H

#include "platform/config/option.h"

/* Parses a list of [TAG=]ADDRESS:PORT into a struct config_service, which must have its name. */
extern const struct option_type option_virtual;

/* Checks all services, given the section of the first. Returns ERR_BADARG if a virtual address is used twice. */
int config_virtual_verify(const struct ini_section *first, struct err *e) MUST_CHECK;

#endif
