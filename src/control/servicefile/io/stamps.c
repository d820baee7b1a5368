#include "control/servicefile/io/stamps.h"

#include "base/hash.h"
#include "base/xalloc.h"

/* For how long a file system may give different changes the same time. Most use the kernel's tick of up to 10 ms.
 * Those without fractions of a second count in steps of up to 2 s. */
#define FINE_TICK_US   50000
#define COARSE_TICK_US 3000000

void file_stamps_init(struct file_stamps *s)
{
    *s = (struct file_stamps){.found = xcheck(json_object()), .written = xcheck(json_object())};
}

void file_stamps_fini(struct file_stamps *s)
{
    json_decref(s->known);
    json_decref(s->found);
    json_decref(s->written);
}

void file_stamps_note_write(struct file_stamps *s, const char *name)
{
    if (name == NULL)
        s->has_lost_writes = true;
    else if (json_object_set_new_nocheck(s->written, name, json_null()) != 0) /* A name need not be UTF-8. */
        exit_out_of_memory();
}

void file_stamps_begin_scan(struct file_stamps *s)
{
    json_decref(s->known);
    s->known = s->found;
    s->found = xcheck(json_object());

    if (s->has_lost_writes)
        (void)json_object_clear(s->known);
    for (void *at = json_object_iter(s->written); at != NULL; at = json_object_iter_next(s->written, at))
        (void)json_object_del(s->known, json_object_iter_key(at));
    (void)json_object_clear(s->written);
    s->has_lost_writes = false;
}

uint64_t file_stamps_get(const struct file_stamps *s, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(s->known, name));
}

void file_stamps_put(struct file_stamps *s, const char *name, uint64_t stamp)
{
    if (json_object_set_new_nocheck(s->found, name, json_integer((json_int_t)stamp)) != 0)
        exit_out_of_memory();
}

bool file_stamps_is_found(const struct file_stamps *s, const char *name)
{
    return json_object_get(s->found, name) != NULL;
}

/* Unlike the modification time, the time of the last status change cannot be set back, as by `cp -p`. */
static uint64_t stamp_of(const struct stat *st)
{
    const uint64_t parts[] = {st->st_dev,
                              st->st_ino,
                              (uint64_t)st->st_size,
                              (uint64_t)st->st_mtim.tv_sec,
                              (uint64_t)st->st_mtim.tv_nsec,
                              (uint64_t)st->st_ctim.tv_sec,
                              (uint64_t)st->st_ctim.tv_nsec};
    return hash_bytes(parts, sizeof(parts), 0);
}

uint64_t file_stamp_at_read(const struct stat *st, uint64_t read_us)
{
    uint64_t changed_us = (uint64_t)st->st_ctim.tv_sec * 1000000 + (uint64_t)st->st_ctim.tv_nsec / 1000;
    uint64_t tick_us = st->st_ctim.tv_nsec != 0 ? FINE_TICK_US : COARSE_TICK_US;
    return changed_us + tick_us < read_us ? stamp_of(st) : 0;
}

bool file_has_stamp(int dir, const char *name, uint64_t stamp)
{
    struct stat st;
    return fstatat(dir, name, &st, 0) == 0 && stamp_of(&st) == stamp;
}
