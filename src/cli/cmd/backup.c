/* rollcall backup: exports all instances, together with the registry ID and the time of the backup.
 *
 * The previous backup is kept if the export fails. It is also kept if the registry is empty, because that suggests a
 * server that has lost its data and needs that backup. */
#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "cli/cmd/table.h"
#include "cli/export/export.h"
#include "cli/origin.h"
#include "cli/signals.h"

#define HEAD_MAX 160

static void write_head(char out[HEAD_MAX], const struct origin *origin)
{
    char when[CLOCK_TEXT_MAX];
    snprintf(out, HEAD_MAX, "{\"registry\": \"%.*s\", \"time\": \"%s\"}", (int)strspn(origin->id, "0123456789abcdef-"),
             origin->id, clock_format(clock_wall_us(), CLOCK_ISO, when));
}

int verb_backup(struct cli *cli, struct args *a)
{
    struct client c;
    struct origin origin;
    struct err e = {.code = 0};
    enum export_outcome outcome = EXPORT_WRITTEN;
    char head[HEAD_MAX];
    int status = cli_words(cli, a, 1, 1);
    if (status != CLI_OK)
        return status;
    struct export x = {
        .cli = cli, .format = &format_services, .options = {.backup = head}, .wants_any = true, .path = a->words[0]};
    if (strcmp(x.path, "-") == 0)
        x.path = NULL;
    else /* block signals, which would otherwise leave a partial temporary file behind */
        cli->client.hurry_fd = signals_block();
    buf_init(&x.warned, 0);
    client_init(&c, &cli->client);
    int rc = client_open(&c, &e);
    if (rc == 0)
        rc = origin_read(&c, &origin, &e);
    if (rc == 0) {
        write_head(head, &origin);
        x.expected = origin.instances;
        rc = export_write(&x, &c, &outcome, &e);
    }
    client_close(&c);
    buf_fini(&x.warned);
    if (rc != 0)
        return cli_fail_err(&e);
    return outcome == EXPORT_TOO_FEW ? CLI_TOO_FEW : CLI_OK;
}
