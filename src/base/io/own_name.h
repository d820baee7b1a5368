/* Compares a name with this machine's host name. */
#ifndef BASE_IO_OWN_NAME_H
#define BASE_IO_OWN_NAME_H

#include <stdbool.h>

/* Returns true if the first label of `name` is that of this host's name, in any case. */
bool own_name_matches(const char *name);

#endif
