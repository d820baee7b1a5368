/* rollcall backup: exports all instances, together with the registry ID and the time of the backup.
 *
 * The previous backup is kept if the export fails. It is also kept if the registry is empty, because that suggests a
 * server that has lost its data and needs that backup. */
#include <stdio.h>
#include <string.h>

#include "base/io/clock.h"
#include "cli/cmd/table.h"
#include "cli/export/export.h"
#include "cli/server_info.h"
#include "cli/signals.h"

#define HEAD_MAX 160

static void write_head(char out[HEAD_MAX], const struct server_info *info)
{
    char when[CLOCK_TEXT_MAX];
    snprintf(out, HEAD_MAX, "{\"registry\": \"%.*s\", \"time\": \"%s\"}",
             (int)strspn(info->registry_id, "0123456789abcdef-"), info->registry_id,
             clock_format(clock_wall_us(), CLOCK_ISO, when));
}

int cli_cmd_backup(struct cli *cli, struct args *a)
{
    struct client c;
    struct server_info info;
    struct err e = {.code = 0};
    enum export_outcome outcome = EXPORT_WRITTEN;
    char head[HEAD_MAX];
    int status = cli_check_operands(cli, a, 1, 1);
    if (status != CLI_OK)
        return status;
    struct export x = {.cli = cli,
                       .format = &format_services,
                       .options = {.backup = head},
                       .requires_instances = true,
                       .path = a->operands[0]};
    if (strcmp(x.path, "-") == 0)
        x.path = NULL;
    else /* block signals, which would otherwise leave a partial temporary file behind */
        cli->client.interrupt_fd = signals_block();
    buf_init(&x.last_warnings, 0);
    client_init(&c, &cli->client);
    int rc = client_open(&c, &e);
    if (rc == 0)
        rc = server_info_read(&c, &info, &e);
    if (rc == 0) {
        write_head(head, &info);
        x.expected = info.instances;
        rc = export_write(&x, &c, &outcome, &e);
    }
    client_close(&c);
    buf_fini(&x.last_warnings);
    if (rc != 0)
        return cli_fail_err(&e);
    return outcome == EXPORT_TOO_FEW ? CLI_TOO_FEW : CLI_OK;
}
