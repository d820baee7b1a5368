/* Verifies that only trusted users can have changed a file or the path to it.
 *
 * The path is resolved one component at a time, as in the kernel. realpath would hide the links on the way, and a user
 * who can replace one of them chooses the file. */
#include "base/io/trust.h"

#include <errno.h>
#include <libgen.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/text/cstr.h"
#include "base/text/number.h"

#define LINKS_MAX 40 /* as in Linux */

struct path_walk {
    char done[PATH_MAX]; /* the resolved part, without links; "" for the root directory */
    char rest[PATH_MAX];
    unsigned n_links;
};

static int fail(const char *path, int error, struct err *e)
{
    return err_set(e, ERR_BADARG, "%.120s: %s", path, strerror(error));
}

/* Examines one file without following a link. With `is_last`, no directory lies between it and the final file. */
static int verify_one(const char *path, bool is_last, struct stat *st, struct err *e)
{
    if (path[0] == '\0')
        path = "/";
    if (lstat(path, st) != 0)
        return fail(path, errno, e);
    if (st->st_uid != 0 && st->st_uid != geteuid())
        return err_set(e, ERR_BADARG, "%.120s does not belong to root", path);
    /* In a sticky directory, others can add names, but for a directory or link the next step checks the owner. */
    bool is_sticky = S_ISDIR(st->st_mode) && (st->st_mode & S_ISVTX) != 0;
    if (S_ISLNK(st->st_mode) || (is_sticky && !is_last))
        return 0;
    if ((st->st_mode & (S_IWGRP | S_IWOTH)) != 0)
        return err_set(e, ERR_BADARG, "%.120s is writable by its group or by others", path);
    return 0;
}

/* Moves the next component from w->rest to w->done. */
static int descend(struct path_walk *w, struct err *e)
{
    const char *name = w->rest + strspn(w->rest, "/");
    size_t len = strcspn(name, "/");
    size_t done_len = strlen(w->done);
    if (done_len + 1 + len >= sizeof(w->done))
        return fail(w->done, ENAMETOOLONG, e);
    snprintf(w->done + done_len, sizeof(w->done) - done_len, "/%.*s", (int)len, name);
    memmove(w->rest, name + len, strlen(name + len) + 1);
    return 0;
}

/* Replaces the link at the end of w->done by its target, at the start of w->rest. */
static int follow(struct path_walk *w, struct err *e)
{
    char target[PATH_MAX];
    ssize_t len = readlink(w->done, target, sizeof(target));
    if (len <= 0)
        return fail(w->done, errno, e);
    w->n_links++;
    if (w->n_links > LINKS_MAX || (size_t)len + strlen(w->rest) >= sizeof(w->rest))
        return fail(w->done, ELOOP, e);
    memmove(w->rest + len, w->rest, strlen(w->rest) + 1);
    memcpy(w->rest, target, (size_t)len);
    if (target[0] == '/')
        w->done[0] = '\0';
    else
        *strrchr(w->done, '/') = '\0';
    return 0;
}

static int start(struct path_walk *w, const char *path, struct err *e)
{
    char directory[PATH_MAX] = "";
    if (path[0] != '/' && getcwd(directory, sizeof(directory)) == NULL)
        return fail(path, errno, e);
    if ((size_t)snprintf(w->rest, sizeof(w->rest), "%s/%s", directory, path) >= sizeof(w->rest))
        return fail(path, ENAMETOOLONG, e);
    return 0;
}

int trust_verify(const char *path, const struct stat *opened, struct err *e)
{
    struct path_walk w = {.n_links = 0};
    struct stat st;
    int rc = start(&w, path, e);
    while (rc == 0) {
        bool is_last = strchr(w.rest + strspn(w.rest, "/"), '/') == NULL;
        rc = verify_one(w.done, is_last, &st, e);
        if (rc != 0)
            return rc;
        if (S_ISLNK(st.st_mode))
            rc = follow(&w, e);
        else if (w.rest[0] != '\0')
            rc = descend(&w, e);
        else if (st.st_dev == opened->st_dev && st.st_ino == opened->st_ino)
            return 0;
        else
            return err_set(e, ERR_BADARG, "%.120s was replaced while it was read", path);
    }
    return rc;
}

static bool is_own_link(const struct stat *st)
{
    if (st->st_uid == 0 || st->st_uid == geteuid())
        return true;
    return st->st_uid == number_at_start(cstr_or_empty(getenv("SUDO_UID")));
}

/* The rule of fs.protected_symlinks. `st` describes the link. */
static bool is_unprotected_link(const char *path, const struct stat *st)
{
    char copy[PATH_MAX];
    struct stat directory;
    if (stat(dirname(strcpy(copy, path)), &directory) != 0)
        return false;
    bool is_shared = (directory.st_mode & S_ISVTX) != 0 && (directory.st_mode & S_IWOTH) != 0;
    return !is_shared || st->st_uid == geteuid() || st->st_uid == directory.st_uid;
}

int trust_resolve(const char *path, enum trusted_links trusted, char out[PATH_MAX], struct err *e)
{
    struct path_walk w = {.n_links = 0};
    if (strlen(path) >= sizeof(w.rest))
        return fail(path, ENAMETOOLONG, e);
    strcpy(w.rest, path);
    strcpy(w.done, path[0] == '/' ? "" : ".");

    int rc = 0;
    while (rc == 0 && w.rest[0] != '\0') {
        struct stat st;
        rc = descend(&w, e);
        if (rc != 0 || lstat(w.done, &st) != 0 || !S_ISLNK(st.st_mode))
            continue;
        bool is_trusted = trusted == TRUST_OWN_LINKS ? is_own_link(&st) : is_unprotected_link(w.done, &st);
        if (!is_trusted)
            return err_set(e, ERR_BADARG, "%.120s is another user's symbolic link; use a path without it", w.done);
        rc = follow(&w, e);
    }
    strcpy(out, w.done);
    return rc;
}
