/* Warns in `rollcall doctor` if the server still registers local services under an address that it would no longer
 * choose. It keeps its default address while that works, because a new one changes IDs and drops drains. */
#include "cli/doctor/doctor.h"

void doctor_address(struct doctor *d)
{
    char kept[ADDRESS_TEXT_MAX], better[ADDRESS_TEXT_MAX];
    doctor_info(d, "default_address", kept, sizeof(kept));
    doctor_info(d, "default_address_better", better, sizeof(better));
    if (better[0] == '\0')
        return;

    doctor_advise_config(d, "reload");
    buf_printf(&d->advice,
               "# On the server's host. The IDs of the instances then change, and their drains end.\n"
               "[registry]\nservices_address = %s\n",
               better);
    doctor_report(d, DOCTOR_WARNING,
                  "the server's host has kept the default address %s since an upgrade, but the server listens in the "
                  "network of %s",
                  kept, better);
}
