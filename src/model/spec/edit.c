/* Builds a changed copy of a spec, by way of the text in which the stores save it. */
#include "base/must.h"
#include "model/spec/spec_text.h"

int spec_edit(const struct instance_spec *d, spec_edit_fn *edit, const void *arg, struct instance_spec **out,
              struct err *e)
{
    static const struct spec_limits unlimited = {
        .tags = UINT16_MAX, .meta = UINT16_MAX, .ports = UINT16_MAX, .checks = UINT16_MAX, .meta_bytes = UINT32_MAX};
    char address[ADDRESS_TEXT_MAX], port[sizeof("65535")];
    struct attribute_item weight, priority;
    struct spec_text text = {0};
    struct buf attributes = {0};
    *decimal_put(port, d->port) = '\0';
    attribute_get(d, ATTRIBUTE_WEIGHT, 0, &weight);
    attribute_get(d, ATTRIBUTE_PRIORITY, 0, &priority);
    struct spec_input in = {.id = d->id,
                            .address = spec_address(d, address),
                            .port = port,
                            .weight = weight.value,
                            .priority = priority.value,
                            .lease_ms = d->lease_ms};

    spec_text_write(d, &attributes);
    buf_putc(&attributes, '\0');
    int rc = spec_text_read(&text, (char *)attributes.data, &in, e);
    if (rc == 0) {
        edit(&in, arg);
        rc = spec_new(&in, &unlimited, out, e);
    }

    spec_text_fini(&text);
    buf_fini(&attributes);
    return rc;
}

struct instance_spec *spec_amend(const struct instance_spec *d, spec_edit_fn *edit, const void *arg)
{
    struct instance_spec *amended;
    int rc = spec_edit(d, edit, arg, &amended, NULL);
    must(rc == 0);
    return amended;
}

static void set_address(struct spec_input *in, const void *address)
{
    in->address = address;
}

int spec_with_address(const struct instance_spec *d, const char *address, struct instance_spec **out)
{
    return spec_edit(d, set_address, address, out, NULL);
}
