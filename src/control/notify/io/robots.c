#include "config.h" /* _GNU_SOURCE */

#include "control/notify/io/robots.h"

#include <inttypes.h>
#include <jansson.h>
#include <openssl/evp.h>
#include <openssl/hmac.h>
#include <stdio.h>
#include <string.h>

#include "base/buf.h"
#include "base/text/cstr.h"
#include "base/text/number.h"
#include "base/text/utf8.h"

#define WORDS_MAX 160

/* Both sign "TIMESTAMP\nSECRET". DingTalk takes it as the message, and Feishu as the key of an empty message. */
struct robot_signature robot_sign(const struct config_notify *c, uint64_t wall_us)
{
    struct robot_signature s;
    struct buf text = {0};
    unsigned char sum[EVP_MAX_MD_SIZE];
    unsigned len = 0; /* If OpenSSL fails, the robot refuses the empty signature. */
    bool is_feishu = c->format == CONFIG_FORMAT_FEISHU;
    snprintf(s.timestamp, sizeof(s.timestamp), "%" PRIu64, wall_us / (is_feishu ? 1000000 : 1000));
    buf_printf(&text, "%s\n%s", s.timestamp, c->secret);

    const char *key = is_feishu ? buf_cstr(&text) : c->secret;
    (void)HMAC(EVP_sha256(), key, (int)strlen(key), text.data, is_feishu ? 0 : text.len, sum, &len);
    (void)EVP_EncodeBlock((unsigned char *)s.sign, sum, (int)len);
    buf_fini(&text);
    return s;
}

/* Other receivers use the same keys for success, with values such as 200, 1000, 10000 and 20000. */
static bool is_code_of_robot(json_int_t code, bool is_errcode)
{
    if (is_errcode)
        return code == -1 || code > 20000;
    return code == 9499 || (code > 11000 && code < 20000);
}

/* Feishu gives the code 9499 both for its rate limit and for a bad request, so the words count too. */
static bool is_busy(json_int_t code, const char *text)
{
    bool is_dingtalk_rate = code == 130101 || code == 410100 || code == 660026;
    bool is_wecom_rate = code == 45009;
    bool is_feishu_rate = code == 11232;
    bool names_rate = strcasestr(text, "too many request") != NULL || strcasestr(text, "frequency limit") != NULL;
    return code == -1 || is_dingtalk_rate || is_wecom_rate || is_feishu_rate || names_rate;
}

/* Returns false unless the value is a number. DingTalk sometimes quotes it. */
static bool read_code(const json_t *value, json_int_t *code)
{
    uint64_t quoted;
    bool is_quoted = number_parse(cstr_or_empty(json_string_value(value)), 0, INT64_MAX, &quoted);
    *code = is_quoted ? (json_int_t)quoted : json_integer_value(value);
    return is_quoted || json_is_integer(value);
}

int robot_refusal(const struct config_notify *c, const char *body, struct err *words)
{
    json_t *reply = json_loads(body, 0, NULL);
    bool is_errcode = json_object_get(reply, "errcode") != NULL, is_feishu = c->format == CONFIG_FORMAT_FEISHU;
    const char *key = is_errcode ? "errcode" : "code";
    if (is_feishu && json_object_get(reply, key) == NULL) /* Its older responses have only this one. */
        key = "StatusCode";
    json_int_t code;
    bool has_code = read_code(json_object_get(reply, key), &code);
    const char *text = cstr_or_empty(json_string_value(json_object_get(reply, is_errcode ? "errmsg" : "msg")));

    int rc = 0;
    if (has_code && (is_robot(c) ? code != 0 : is_code_of_robot(code, is_errcode)))
        rc = err_set(words, is_busy(code, text) ? ERR_LIMIT : ERR_BADARG, "%s %lld: %.*s", key, code,
                     utf8_fit(text, WORDS_MAX), text);
    else if (is_robot(c) && (!has_code || is_errcode == is_feishu))
        rc = err_set(words, ERR_IO, "the response is not the robot's confirmation; check url and format");
    json_decref(reply);
    return rc;
}
