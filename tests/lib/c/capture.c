#include "tests/lib/c/capture.h"

#include <stdio.h>
#include <unistd.h>

#include "base/io/file.h"
#include "base/must.h"

static FILE *file;
static int saved_stdout, saved_stderr;
static struct buf text;

void capture_begin(void)
{
    file = tmpfile();
    must(file != NULL);
    fflush(stdout);
    saved_stdout = dup(STDOUT_FILENO);
    saved_stderr = dup(STDERR_FILENO);
    dup2(fileno(file), STDOUT_FILENO);
    dup2(fileno(file), STDERR_FILENO);
}

const char *capture_end(void)
{
    fflush(stdout);
    dup2(saved_stdout, STDOUT_FILENO);
    dup2(saved_stderr, STDERR_FILENO);
    close(saved_stdout);
    close(saved_stderr);

    buf_reset(&text);
    must(lseek(fileno(file), 0, SEEK_SET) == 0);
    must(file_read_fd(fileno(file), &text) == 0);
    fclose(file);
    return buf_cstr(&text);
}
