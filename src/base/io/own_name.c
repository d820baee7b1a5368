#include "base/io/own_name.h"

#include <limits.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

bool own_name_matches(const char *name)
{
    char own[HOST_NAME_MAX + 1];
    size_t len = strcspn(name, ".");
    return gethostname(own, sizeof(own)) == 0 && strcspn(own, ".") == len && strncasecmp(name, own, len) == 0;
}
