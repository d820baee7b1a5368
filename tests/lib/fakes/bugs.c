/* Bugs for a test build of rollcalld, which the linker puts in front of the real functions (--wrap).
 *
 *     an instance with the ID     bug-abort, bug-segv, bug-overflow   crashes the publisher when it is added
 *                                 bug-exit                            ends the process there, as a lack of memory does
 *                                 bug-hang                            stops the publisher there, and logs "hanging"
 *     an instance with the tag    bug-flush                           crashes the publisher when it adds the name
 *     a query for an instance     bug-query                           crashes the worker
 *     PICK with the tag           bug-pick                            crashes the control thread outside the publisher
 *
 * The file "clock" in the working directory has a number of seconds, which is added to the wall clock. */
#include "config.h" /* _GNU_SOURCE */

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/io/clock.h"
#include "base/io/file.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/xalloc.h"
#include "nameserver/answer/db/snapshot.h"
#include "nameserver/answer/db/lookup.h"
#include "nameserver/publish/publish.h"

__typeof__(member_index_add) __real_member_index_add, __wrap_member_index_add;
__typeof__(snapshot_publish) __real_snapshot_publish, __wrap_snapshot_publish;
__typeof__(lookup_instance) __real_lookup_instance, __wrap_lookup_instance;
__typeof__(clock_wall_us) __real_clock_wall_us, __wrap_clock_wall_us;
__typeof__(publish_pick) __real_publish_pick, __wrap_publish_pick;

static bool has_first_label(const uint8_t *name, const char *label)
{
    return name[0] == strlen(label) && memcmp(name + 1, label, name[0]) == 0;
}

static void write_to_forbidden_page(void)
{
    volatile char *page = mmap(NULL, 1, PROT_NONE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    *page = 1;
}

static char overflow_stack(const volatile char *outer)
{
    volatile char frame[1024] = {*outer};
    if (frame[0] != 0)
        frame[1] = overflow_stack(frame);
    return frame[1];
}

void __wrap_member_index_add(struct member_index *index, uint32_t hash, const struct member *m,
                             struct retire_batch *batch)
{
    const char *id = m->spec->id;
    if (strcmp(id, "bug-abort") == 0)
        abort();
    if (strcmp(id, "bug-segv") == 0)
        write_to_forbidden_page();
    if (strcmp(id, "bug-overflow") == 0)
        overflow_stack(id);
    if (strcmp(id, "bug-exit") == 0)
        exit_out_of_memory();
    if (strcmp(id, "bug-hang") == 0) {
        (void)!write(STDERR_FILENO, "hanging\n", strlen("hanging\n"));
        sleep(600);
    }
    __real_member_index_add(index, hash, m, batch);
}

struct answer_node *__wrap_snapshot_publish(struct answer_db *db, struct snapshot *snap, const struct dns_name *apex,
                                            const struct dns_name *name, uint8_t n_loose,
                                            const struct node_state *state)
{
    if (has_first_label(name->wire, "bug-flush"))
        abort();
    return __real_snapshot_publish(db, snap, apex, name, n_loose, state);
}

const struct member *__wrap_lookup_instance(const struct answer_db *db, const uint8_t *labels)
{
    if (has_first_label(labels, "bug-query"))
        abort();
    return __real_lookup_instance(db, labels);
}

int __wrap_publish_pick(struct publisher *p, const struct pick_request *rq, struct publish_pick *out, struct err *e)
{
    if (cstr_equal(rq->tag, "bug-pick"))
        abort();
    return __real_publish_pick(p, rq, out, e);
}

uint64_t __wrap_clock_wall_us(void)
{
    char text[16];
    (void)file_read_line("clock", text, sizeof(text));
    return __real_clock_wall_us() + number_at_start(text) * 1000000;
}
