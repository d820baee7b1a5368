/* Code shared by all implementations of the etcd interface. */
#include "platform/etcd/etcd.h"

#include <string.h>

#include "base/must.h"

size_t etcd_prefix_end(const char *prefix, size_t len, char *end)
{
    must(len > 0 && (unsigned char)prefix[len - 1] < 255);
    memcpy(end, prefix, len);
    end[len - 1]++;
    return len;
}
