/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Text formats of the S3 protocol: Signature Version 4, URI encoding, and the
 * elements of XML replies.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  as each call says.
 */
#ifndef CAPSTAN_TRANSFER_S3_TEXT_H
#define CAPSTAN_TRANSFER_S3_TEXT_H

#include <stddef.h>

#define S3_HASH_MAX 65 /* SHA-256 in hexadecimal digits */
#define S3_MD5_MAX 25  /* MD5 in base64 */
#define S3_AUTHORIZATION_MAX 1900

struct s3_signed {
    const char *method;
    const char *path;           /* encoded */
    const char *query;          /* encoded, sorted, each name with its "=" */
    const char *const *headers; /* "name:value", lower case names, sorted */
    size_t nheaders;
    const char *payload_hash;
    const char *time; /* 20130524T000000Z */
    const char *region;
    const char *id;
    const char *secret;
};

void s3_hash(const void *bytes, size_t length, char *hash_out);
void s3_md5(const void *bytes, size_t length, char *md5_out);

/** Write the header line "authorization:...". */
void s3_sign(const struct s3_signed *request, char *line_out);

/** Percent-encode. @param out  3 * strlen(text) + 1 bytes. */
void s3_encode(const char *text, bool is_slash_kept, char *out);

struct s3_xml {
    const char *start;
    const char *end;
};

/** Find the next element of this name, and move xml->start behind it. */
bool s3_xml_next(struct s3_xml *xml, const char *name,
                 struct s3_xml *inside_out);

/** Copy the text of the first such element, with its references resolved.
 *  @return false, and "": there is none, or it is malformed or too long. */
bool s3_xml_text(struct s3_xml xml, const char *name, char *text, size_t room);

#endif
