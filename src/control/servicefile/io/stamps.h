/* Tells whether a service file must be read again. A stamp is a hash of a file's identity, size and times, through any
 * symbolic links. A file is read unless it still has the stamp of its last reading, and was not written since.
 *
 * While a scan's thread gets and puts stamps, the control thread may call only file_stamps_note_write. */
#ifndef CONTROL_SERVICEFILE_IO_STAMPS_H
#define CONTROL_SERVICEFILE_IO_STAMPS_H

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/stat.h>

/* Each member is an object with file names as its keys. */
struct file_stamps {
    json_t *known;   /* the stamps from the previous scan */
    json_t *found;   /* those of the current or latest scan */
    json_t *written; /* the files that were written since that began */
    bool has_lost_writes;
};

void file_stamps_init(struct file_stamps *s);
void file_stamps_fini(struct file_stamps *s);
/* Makes the next scan read a file, or all files if `name` is NULL. A write through mmap need not change the stamp. */
void file_stamps_note_write(struct file_stamps *s, const char *name);
void file_stamps_begin_scan(struct file_stamps *s);

/* Returns the stamp of a file from the previous scan, or 0 if it must be read. */
uint64_t file_stamps_get(const struct file_stamps *s, const char *name);
/* Records that the current scan has found a file. `stamp` may be 0. */
void file_stamps_put(struct file_stamps *s, const char *name, uint64_t stamp);
bool file_stamps_is_found(const struct file_stamps *s, const char *name);

/* Returns the stamp of a file whose reading began at `read_us`, in Unix time. It is 0 if the file had changed so
 * shortly before that another change could leave the same times. */
uint64_t file_stamp_at_read(const struct stat *st, uint64_t read_us);
bool file_has_stamp(int dir, const char *name, uint64_t stamp);

#endif
