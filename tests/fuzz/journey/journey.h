/* Follows accepted data through its life.
 *
 *     requests, files, imports, reloads ──► server ──► store ──► next server ──► ... ──► exports, backup
 *
 * The bytes of the input decide every choice. The journey prints each step to standard output, as a command of the
 * protocol or else as a comment. It aborts if a property does not hold.
 *
 * A parser's fuzzer spends its time on rejected input, but only accepted data is stored and reaches every restart. A
 * journey therefore spells names from a small hostile alphabet. A service that no step names must keep resolving,
 * and the accepted data must survive a restart, an export and a backup.
 *
 * The servers are fixtures in one process, so a journey covers neither a cluster nor src/daemon. An exported service
 * file is not read back if it has replaced bytes that are not UTF-8. */
#ifndef TESTS_FUZZ_JOURNEY_JOURNEY_H
#define TESTS_FUZZ_JOURNEY_JOURNEY_H

#include "tests/fuzz/journey/server.h"
#include "tests/fuzz/journey/spelling.h"

/* Runs one journey. It keeps its files in `directory`, and removes them unless it aborts. */
void journey_run(const uint8_t *input, size_t len, const char *directory);
/* Creates such a directory, in memory if possible, because the code under test syncs its files. */
void journey_make_directory(char out[PATH_MAX]);
void journey_empty_directory(const char *directory);

/* steps.c: sends a random request, applies a file, an import or a reload, or lets time pass. */
void step_take(struct server *s, struct choices *c);

/* reads.c: queries every name, and reads everything through the server's interface. */
void reads_check_all(struct server *s);
void reads_check_bystander(struct server *s);

/* restart.c: these load the data of `from`, which takes no more requests, into the empty `to`, and compare the two. */
void restart_from_sqlite(struct server *from, struct server *to);
void restart_from_etcd(struct server *from, struct server *to);

/* exports.c: writes each format and reads it back. The server must have INTERFACE_PROTOCOL. */
void exports_check(struct server *s);
/* backup.c: restores a backup of `from` into `to`, and compares the two. Both must have INTERFACE_PROTOCOL. */
void backup_check(struct server *from, struct server *to);
/* client.c: runs a command of `rollcall` as the server's administrator, and returns its exit status. `argv` starts with
 * the command's name and ends with NULL. */
int client_run(struct server *s, const char *const *argv);

#endif
