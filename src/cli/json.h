/* JSON output for the CLI, including the conversion of protocol replies. */
#ifndef CLI_JSON_H
#define CLI_JSON_H

#include "base/json.h"
#include "client/reply.h"

/* Starts a one-line JSON object in `out`, and returns the writer for its members. Finish it with json_line_end. */
struct json json_line(struct buf *out);
/* Closes the object that json_line has started, and appends a newline. */
void json_line_end(struct json *j);

/* Writes a reply as the JSON value of the same type. The client knows no field names or types: RESP3 carries them. */
void json_value(struct json *j, const struct reply *r);
void json_members(struct json *j, const struct reply *map);   /* adds the fields of a map to an open object */
void json_value_line(struct buf *out, const struct reply *r); /* writes a value on a line of its own */
/* Writes a list as a JSON array. `key` is NULL outside an object. */
void json_items(struct json *j, const char *key, const struct reply *list);
/* Writes a list as a JSON array with one item per line. */
void json_list(struct buf *out, const struct reply *list);
void json_list_item(struct buf *out, size_t index, const struct reply *item); /* writes one item of such an array */

#endif
