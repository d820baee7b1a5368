#include "config.h" /* _GNU_SOURCE */
#include "tests/conformance/certificates.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"

#define PATHS 16

struct certificates {
    char directory[64], *paths[PATHS];
    unsigned n;
};

static int generate(const struct certificates *c, const char *name, const char *extra_args)
{
    char command[512];
    snprintf(command, sizeof(command),
             "cd %s && openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2 -subj /CN=%s "
             "-keyout %s.key -out %s.pem %s 2>log || { cat log >&2; false; }",
             c->directory, name, name, name, extra_args);
    return system(command);
}

struct certificates *certificates_new(void)
{
    struct certificates *c = calloc(1, sizeof(*c));
    must(c != NULL);
    strcpy(c->directory, "/tmp/rollcall-certificates-XXXXXX");
    must(mkdtemp(c->directory) != NULL);
    if (generate(c, "ca", "") == 0 && generate(c, "other", "") == 0 &&
        generate(c, "server", "-CA ca.pem -CAkey ca.key -addext subjectAltName=IP:127.0.0.1,DNS:localhost") == 0 &&
        generate(c, "rollcall", "-CA ca.pem -CAkey ca.key") == 0 &&
        generate(c, "root", "-CA ca.pem -CAkey ca.key") == 0)
        return c;
    certificates_free(c);
    return NULL;
}

void certificates_free(struct certificates *c)
{
    if (c == NULL)
        return;
    char command[96];
    snprintf(command, sizeof(command), "rm -r %s", c->directory);
    must(system(command) == 0);
    for (unsigned i = 0; i < PATHS; i++)
        free(c->paths[i]);
    free(c);
}

const char *certificates_file(struct certificates *c, const char *name)
{
    char **path = &c->paths[c->n++ % PATHS];
    free(*path);
    must(asprintf(path, "%s/%s", c->directory, name) > 0);
    return *path;
}
