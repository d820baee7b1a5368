#include "tests/fuzz/journey/journey.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/must.h"

#define N_STEPS 30 /* of each server */

void journey_make_directory(char out[PATH_MAX])
{
    snprintf(out, PATH_MAX, "%s/rollcall-journey-XXXXXX", access("/dev/shm", W_OK) == 0 ? "/dev/shm" : "/tmp");
    must(mkdtemp(out) != NULL);
}

void journey_empty_directory(const char *directory)
{
    DIR *dir = opendir(directory);
    must(dir != NULL);
    for (const struct dirent *entry; (entry = readdir(dir)) != NULL;)
        (void)unlinkat(dirfd(dir), entry->d_name, 0); /* fails for . and .. */
    closedir(dir);
}

static void take_steps(struct server *s, struct choices *c)
{
    for (unsigned n = 0; n < N_STEPS && c->at < c->end; n++) {
        step_take(s, c);
        reads_check_bystander(s);
    }
    reads_check_all(s);
}

/* Replaces the server with one that has loaded its data. That lacks the instances of service files and etcd keys. */
static struct server *restart(struct server *old, enum interface interface, struct choices *c)
{
    struct server *s = server_new(interface, old->admin_token == NULL, old->directory);
    server_reload(s);
    if (choose(c, 2) == 0)
        restart_from_sqlite(old, s);
    else
        restart_from_etcd(old, s);
    server_free(old);
    server_reload(s); /* applies the shared settings */
    server_advance(s, 1);
    reads_check_all(s);
    return s;
}

void journey_run(const uint8_t *input, size_t len, const char *directory)
{
    struct choices c = {.at = input, .end = input + len};
    bool is_open = choose(&c, 4) == 0;
    struct server *s = server_new(INTERFACE_PROTOCOL, is_open, directory);
    server_write_file(s, CONFIG_FILE, "");
    server_open_sqlite(s, true);
    server_request(s, "REGISTER " BYSTANDER " " BYSTANDER_ADDRESS " 80 TTL 0");
    take_steps(s, &c);
    /* Each interface gets to see what the other has accepted. */
    s = restart(s, INTERFACE_HTTP, &c);
    take_steps(s, &c);
    s = restart(s, INTERFACE_PROTOCOL, &c);
    take_steps(s, &c);

    exports_check(s);
    struct server *restored = server_new(INTERFACE_PROTOCOL, is_open, directory);
    backup_check(s, restored);
    reads_check_all(restored);
    server_free(restored);
    server_free(s);
    journey_empty_directory(directory);
}
