/* Rejects a service file that defines an instance twice. */
#ifndef CONTROL_SERVICEFILE_ITEMS_H
#define CONTROL_SERVICEFILE_ITEMS_H

#include "control/servicefile/field.h"
#include "control/servicefile/file.h"

/* Returns ERR_BADARG if the file defines an instance twice, unless the repetition can be skipped. The order of the
 * items does not change. */
int items_reject_duplicates(struct decoder *d, const struct service_file_options *o,
                            struct service_file *file) MUST_CHECK;

#endif
