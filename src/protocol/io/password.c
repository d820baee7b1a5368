/* The password is the first line of its file. */
#include "config.h" /* _GNU_SOURCE */

#include "protocol/io/password.h"

#include <string.h>

#include "sys/secret.h"

#define PASSWORD_MAX      512
#define PASSWORD_FILE_MAX 4096

int password_load(const char *path, char **out, struct err *e)
{
    char *text;
    size_t len;
    int rc = secret_load(path, "password_file", PASSWORD_FILE_MAX, true, &text, &len, e);
    if (rc != 0)
        return rc;
    len = strcspn(text, "\r\n");
    if (len == 0 || len > PASSWORD_MAX) {
        secret_free(text);
        return err_set(e, ERR_BADARG, "password_file %s: its first line must be the password, 1 to %d bytes", path,
                       PASSWORD_MAX);
    }
    explicit_bzero(text + len, strlen(text + len));
    *out = text;
    return 0;
}

void password_free(char *password)
{
    secret_free(password);
}
