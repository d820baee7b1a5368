/* JSON output for the CLI, including the conversion of protocol replies. */
#ifndef CLI_JSON_H
#define CLI_JSON_H

#include "base/json.h"
#include "cli/reply.h"

/* These start and end a JSON object on its own line. Write the members between the two calls. */
struct json json_line(struct buf *out);
void json_line_end(struct json *j);

/* Writes a reply as a JSON string, number, null or array. */
void json_value(struct json *j, const struct reply *r);
/* Writes a flat key-value list as a JSON object. `meta`, `region_addresses` and the elements of `checks` and `ports`
 * become nested objects. Other fields are written by json_value. */
void json_fields(struct buf *out, const struct reply *map);
/* Writes a list of flat maps as a JSON array of objects, followed by a newline. */
void json_list(struct buf *out, const struct reply *list);

#endif
