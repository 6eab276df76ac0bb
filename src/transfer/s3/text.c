/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Signatures follow "Authenticating Requests: Using the Authorization Header"
 * of S3's API reference. libcurl's own signing differs between its versions.
 *
 * S3's replies need no XML parser: text holds no "<", and an element that we
 * look for does not nest in itself.
 */
#include "transfer/s3/text.h"

#include <md5.h>
#include <sodium.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/utf8.h"
#include "transfer/s3/config.h"

#define HASH_BYTES crypto_hash_sha256_BYTES
#define ALGORITHM "AWS4-HMAC-SHA256"

void s3_hash(const void *bytes, size_t length, char *hash_out)
{
    unsigned char hash[HASH_BYTES];

    crypto_hash_sha256(hash, length > 0 ? bytes : "", length);
    sodium_bin2hex(hash_out, S3_HASH_MAX, hash, sizeof(hash));
}

void s3_md5(const void *bytes, size_t length, char *md5_out)
{
    unsigned char digest[MD5_DIGEST_LENGTH];
    MD5_CTX context;

    MD5Init(&context);
    MD5Update(&context, length > 0 ? bytes : "", length);
    MD5Final(digest, &context);
    sodium_bin2base64(md5_out, S3_MD5_MAX, digest, sizeof(digest),
                      sodium_base64_VARIANT_ORIGINAL);
}

/* Compute an HMAC-SHA256. mac_out may be the key. */
static void hmac(const void *key, size_t key_len, const char *text,
                 unsigned char *mac_out)
{
    crypto_auth_hmacsha256_state state;

    crypto_auth_hmacsha256_init(&state, key, key_len);
    crypto_auth_hmacsha256_update(&state, (const unsigned char *)text,
                                  strlen(text));
    crypto_auth_hmacsha256_final(&state, mac_out);
}

static void add_line(crypto_hash_sha256_state *state, const char *text)
{
    crypto_hash_sha256_update(state, (const unsigned char *)text, strlen(text));
    crypto_hash_sha256_update(state, (const unsigned char *)"\n", 1);
}

static void hash_canonical(const struct s3_signed *request, const char *names,
                           char *hash_out)
{
    crypto_hash_sha256_state state;
    unsigned char hash[HASH_BYTES];

    crypto_hash_sha256_init(&state);
    add_line(&state, request->method);
    add_line(&state, request->path);
    add_line(&state, request->query);
    for (size_t i = 0; i < request->nheaders; i++)
        add_line(&state, request->headers[i]);
    add_line(&state, "");
    add_line(&state, names);
    crypto_hash_sha256_update(&state,
                              (const unsigned char *)request->payload_hash,
                              strlen(request->payload_hash));
    crypto_hash_sha256_final(&state, hash);
    sodium_bin2hex(hash_out, S3_HASH_MAX, hash, sizeof(hash));
}

void s3_sign(const struct s3_signed *request, char *line_out)
{
    char names[512] = "", scope[100], day[9], hex[S3_HASH_MAX];
    char text[S3_VALUE_MAX + 4];
    unsigned char mac[HASH_BYTES];

    for (size_t i = 0; i < request->nheaders; i++) {
        size_t len = strlen(names);

        snprintf(names + len, sizeof(names) - len, "%s%.*s", i > 0 ? ";" : "",
                 (int)strcspn(request->headers[i], ":"), request->headers[i]);
    }
    hash_canonical(request, names, hex);
    snprintf(day, sizeof(day), "%.8s", request->time);
    snprintf(scope, sizeof(scope), "%s/%s/s3/aws4_request", day,
             request->region);
    snprintf(text, sizeof(text), "AWS4%s", request->secret);
    hmac(text, strlen(text), day, mac);
    hmac(mac, sizeof(mac), request->region, mac);
    hmac(mac, sizeof(mac), "s3", mac);
    hmac(mac, sizeof(mac), "aws4_request", mac);
    snprintf(text, sizeof(text), ALGORITHM "\n%s\n%s\n%s", request->time, scope,
             hex);
    hmac(mac, sizeof(mac), text, mac);
    sodium_bin2hex(hex, sizeof(hex), mac, sizeof(mac));
    snprintf(line_out, S3_AUTHORIZATION_MAX,
             "authorization:" ALGORITHM
             " Credential=%s/%s,SignedHeaders=%s,Signature=%s",
             request->id, scope, names, hex);
}

void s3_encode(const char *text, bool is_slash_kept, char *out)
{
    for (; *text != '\0'; text++) {
        unsigned char c = (unsigned char)*text;

        if (((c | 32) >= 'a' && (c | 32) <= 'z') ||
            (c == '/' && is_slash_kept) || strchr("0123456789-._~", c) != NULL)
            *out++ = *text;
        else
            out += snprintf(out, 4, "%%%02X", c);
    }
    *out = '\0';
}

static const char *search(const char *start, const char *end, const char *text)
{
    return memmem(start, (size_t)(end - start), text, strlen(text));
}

bool s3_xml_next(struct s3_xml *xml, const char *name,
                 struct s3_xml *inside_out)
{
    const char *start = xml->start, *end;
    char tag[64];

    snprintf(tag, sizeof(tag), "<%s", name);
    do {
        start = search(start, xml->end, tag);
        if (start == NULL)
            return false;
        start += strlen(tag);
    } while (start < xml->end && strchr("> \t\r\n", *start) == NULL);
    start = search(start, xml->end, ">");
    snprintf(tag, sizeof(tag), "</%s>", name);
    end = start != NULL ? search(start + 1, xml->end, tag) : NULL;
    if (end == NULL)
        return false;
    *inside_out = (struct s3_xml){start + 1, end};
    xml->start = end + strlen(tag);
    return true;
}

/* Decode the XML reference "&...;", or return 0. Needs no length, since an
 * element's text ends in "<". */
static unsigned long resolve(const char **text_p)
{
    static const char *const names[] = {"&&amp;", "<&lt;", ">&gt;", "\"&quot;",
                                        "'&apos;"};
    const char *text = *text_p;
    unsigned long c;
    char *end;

    for (size_t i = 0; i < sizeof(names) / sizeof(names[0]); i++)
        if (strncmp(text, names[i] + 1, strlen(names[i] + 1)) == 0) {
            *text_p += strlen(names[i] + 1);
            return (unsigned char)names[i][0];
        }
    if (text[1] != '#')
        return 0;
    c = text[2] == 'x' ? strtoul(text + 3, &end, 16)
                       : strtoul(text + 2, &end, 10);
    *text_p = end + 1;
    return *end == ';' && c <= 0x10ffff ? c : 0;
}

bool s3_xml_text(struct s3_xml xml, const char *name, char *text, size_t room)
{
    struct s3_xml inside = {NULL, NULL};
    bool is_good = s3_xml_next(&xml, name, &inside);
    size_t len = 0;

    while (is_good && inside.start < inside.end) {
        unsigned long c;

        if (len + 5 > room || *inside.start == '<' || *inside.start == '\0')
            is_good = false;
        else if (*inside.start != '&')
            text[len++] = *inside.start++;
        else if ((c = resolve(&inside.start)) != 0)
            len += utf8_encode(c, text + len);
        else
            is_good = false;
    }
    text[is_good ? len : 0] = '\0';
    return is_good;
}
