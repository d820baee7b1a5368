#include "client/machine.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/hash.h"
#include "base/io/file.h"

#define MACHINE_ID_LEN 32
#define HASH_SEED      0x6d616368 /* Stored drains depend on it. */

void machine_identify(char out[MACHINE_TEXT_SIZE])
{
    char id[2 * MACHINE_ID_LEN];
    out[0] = '\0';
    if (file_read_line("/etc/machine-id", id, sizeof(id)) == MACHINE_ID_LEN) /* An image has "" or "uninitialized". */
        snprintf(out, MACHINE_TEXT_SIZE, "%" PRIu64, hash_text(id, HASH_SEED));
}
