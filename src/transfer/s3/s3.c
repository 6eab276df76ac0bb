/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * An S3 prefix as a repository. A file of one chunk is one PUT, a longer one a
 * multipart upload; either appears whole or not at all. The bytes of the PUT
 * wait in memory until then. Ranges are read with If-Match, so they are all of
 * one object.
 *
 * A file's time travels as x-amz-meta-mtime, in seconds with a fraction.
 */
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/mem.h"
#include "transfer/fs/fs.h"
#include "transfer/s3/request.h"

#define BUCKET_MAX 255
#define ID_MAX 2048 /* of an upload, or of a listing's next page */
#define COPY_PART                                                              \
    (UINT64_C(512) << 20) /* 10,000 of them make the largest object */
#define PAGES_MAX 10000000

struct s3 {
    struct fs repo; /* first */
    struct s3_connection connection;
    struct s3_config *own_config; /* NULL in a clone */
    char prefix[S3_KEY_MAX + 2];  /* "" or with a slash at its end */
    char etag[S3_ETAG_MAX];       /* of the last stat() */
    bool has_commits;             /* a listing has shown FS_COMMITS */
};

/* The state of a new file. */
struct upload {
    char *query; /* "uploadId=..."; NULL: it has no parts */
    char *parts; /* XML for CompleteMultipartUpload */
    size_t parts_len, parts_room;
    char mtime[48];
    char bytes[]; /* of a file of one chunk */
};

/* Send a request whose key is relative to the prefix. */
static int call(struct s3 *s3, struct s3_request request)
{
    const char *key = request.key;
    char whole[S3_KEY_MAX + 1];
    int rc;

    if (snprintf(whole, sizeof(whole), "%s%s", s3->prefix, key) > S3_KEY_MAX)
        return fs_fail(&s3->repo, -ENAMETOOLONG, key,
                       "S3 takes keys of at most %d bytes", S3_KEY_MAX);
    request.key = *key != '\0' ? whole : "";
    rc = s3_request(&s3->connection, &request);
    return rc == 0 ? 0
                   : fs_fail(&s3->repo, rc, key, "%s", s3->connection.error);
}

static int malformed(struct s3 *s3, const char *key)
{
    return fs_fail(&s3->repo, -EPROTO, key, "%s: the reply is not one of S3",
                   s3->connection.origin);
}

static int64_t stamp_of(time_t seconds, long ns)
{
    return clock_stamp(&(struct timespec){seconds, ns});
}

/* An empty object, which marks a directory if keys below its name follow. */
struct held {
    struct fs_entry entry;
    size_t len; /* length of its key, a prefix of lister.last */
    char etag[S3_ETAG_MAX];
};

struct lister {
    struct s3 *s3;
    fs_found_fn *found;
    void *ctx;
    char last[S3_KEY_MAX + 8]; /* the previous key of the listing */
    bool is_any;
    struct held *held;
    size_t nheld, room;
};

static bool is_cold(const char *storage_class)
{
    return strcmp(storage_class, "GLACIER") == 0 ||
           strcmp(storage_class, "DEEP_ARCHIVE") == 0;
}

static int hold(struct lister *lister, const struct fs_entry *entry)
{
    struct held *held;

    if (mem_reserve(&lister->held, &lister->room, lister->nheld + 1,
                    sizeof(*held)) != 0)
        return fs_fail(&lister->s3->repo, -ENOMEM, "", "%s", strerror(ENOMEM));
    held = &lister->held[lister->nheld++];
    *held = (struct held){.entry = *entry, .len = strlen(entry->key)};
    snprintf(held->etag, sizeof(held->etag), "%s", entry->text);
    return 0;
}

/* Report the held objects that the next key shows to be files, and drop those
 * that mark directories. Keys come sorted: "a", "a.b", "a/b", "ab". Among commits,
 * an empty file may have the name of a removed directory, so none is dropped. */
static int settle(struct lister *lister, const char *next)
{
    char key[sizeof(lister->last)];
    int rc = 0;

    for (; rc == 0 && lister->nheld > 0; lister->nheld--) {
        struct held *held = &lister->held[lister->nheld - 1];
        bool is_prefix = strncmp(next, lister->last, held->len) == 0;

        if (is_prefix && (unsigned char)next[held->len] < '/')
            break;
        snprintf(key, sizeof(key), "%.*s", (int)held->len, lister->last);
        held->entry.key = key;
        held->entry.text = held->etag;
        if (!is_prefix || next[held->len] != '/' || lister->s3->has_commits)
            rc = lister->found(lister->ctx, &held->entry);
    }
    return rc;
}

/* Report an object, and the directories that its key implies. An empty object
 * whose key ends in a slash only stands for a directory. */
static int list_object(struct lister *lister, struct s3_xml xml)
{
    char whole[S3_KEY_MAX + 8], etag[S3_ETAG_MAX], size[32], modified[48];
    char storage_class[40];
    size_t prefix_len = strlen(lister->s3->prefix);
    char *key = whole + prefix_len;
    struct fs_entry entry = {
        .key = key, .text = "", .type = FS_DIRECTORY, .mode = 0777};
    int rc;

    if (!s3_xml_text(xml, "Key", whole, sizeof(whole)) ||
        !s3_xml_text(xml, "Size", size, sizeof(size)) ||
        !s3_xml_text(xml, "LastModified", modified, sizeof(modified)) ||
        strncmp(whole, lister->s3->prefix, prefix_len) != 0)
        return malformed(lister->s3, "");
    s3_xml_text(xml, "ETag", etag, sizeof(etag));
    etag[strcspn(etag, "\r\n")] = '\0';
    s3_xml_text(xml, "StorageClass", storage_class, sizeof(storage_class));
    lister->is_any = true;
    lister->s3->has_commits |= fs_key_is_of_commits(key);
    rc = settle(lister, key);
    for (char *end = key; rc == 0 && (end = strchr(end, '/')) != NULL; end++) {
        if (strncmp(key, lister->last, (size_t)(end - key) + 1) == 0)
            continue;
        *end = '\0';
        if (fs_key_is_valid(key))
            rc = lister->found(lister->ctx, &entry);
        *end = '/';
    }
    memcpy(lister->last, key, strlen(key) + 1);
    entry = (struct fs_entry){.key = key,
                              .text = etag,
                              .type = FS_FILE,
                              .mode = 0666,
                              .size = strtoull(size, NULL, 10),
                              .mtime_ns = stamp_of(s3_parse_time(modified), 0),
                              .is_cold = is_cold(storage_class)};
    if (rc != 0 ||
        (entry.size == 0 && (*key == '\0' || key[strlen(key) - 1] == '/')))
        return rc;
    return entry.size == 0 ? hold(lister, &entry)
                           : lister->found(lister->ctx, &entry);
}

/* List one page.
 * @param token  of this page, and set to that of the next; "": the first page,
 * or no next one. */
static int list_page(struct lister *lister, char *token)
{
    char prefix[3 * sizeof(lister->s3->prefix)], before[3 * ID_MAX];
    char query[S3_QUERY_MAX], more[16];
    struct s3_xml xml, page, object;
    struct s3 *s3 = lister->s3;
    int rc;

    s3_encode(s3->prefix, false, prefix);
    s3_encode(token, false, before);
    snprintf(query, sizeof(query), "%s%s%slist-type=2&prefix=%s",
             *token ? "continuation-token=" : "", before, *token ? "&" : "",
             prefix);
    rc = call(s3,
              (struct s3_request){.method = "GET", .key = "", .query = query});
    if (rc != 0)
        return rc == -ENOENT ? -EIO : rc;
    xml = s3_reply_xml(&s3->connection);
    if (!s3_xml_next(&xml, "ListBucketResult", &page) ||
        !s3_xml_text(page, "IsTruncated", more, sizeof(more)))
        return malformed(s3, "");
    memcpy(before, token, strlen(token) + 1);
    *token = '\0';
    if (strcmp(more, "false") != 0 &&
        (!s3_xml_text(page, "NextContinuationToken", token, ID_MAX) ||
         *token == '\0' || strcmp(token, before) == 0))
        return malformed(s3, "");
    while (rc == 0 && s3_xml_next(&page, "Contents", &object))
        rc = list_object(lister, object);
    return rc;
}

static int s3_list(struct fs *repo, fs_found_fn *found, void *ctx)
{
    struct lister lister = {
        .s3 = (struct s3 *)repo, .found = found, .ctx = ctx};
    char token[ID_MAX] = "";
    unsigned pages = 0;
    int rc;

    do
        rc = ++pages > PAGES_MAX ? malformed(lister.s3, "")
                                 : list_page(&lister, token);
    while (rc == 0 && *token != '\0');
    if (rc == 0)
        rc = settle(&lister, "");
    free(lister.held);
    if (rc == 0 && !lister.is_any)
        return fs_fail(repo, -ENOENT, "", "no object has this prefix");
    return rc;
}

static int64_t time_of(const struct s3_reply *reply)
{
    char *end;
    time_t seconds = strtoll(reply->mtime, &end, 10);
    struct tm tm = {0};
    long ns = 0;

    if (end == reply->mtime || (*end != '.' && *end != '\0'))
        return strptime(reply->modified, "%a, %d %b %Y %H:%M:%S", &tm) != NULL
                   ? stamp_of(timegm(&tm), 0)
                   : 0;
    end += *end == '.';
    for (int i = 0; i < 9; i++)
        ns = 10 * ns + (*end >= '0' && *end <= '9' ? *end++ - '0' : 0);
    return stamp_of(seconds, ns);
}

static int s3_stat(struct fs *repo, struct fs_entry *entry)
{
    struct s3 *s3 = (struct s3 *)repo;
    const struct s3_reply *reply = &s3->connection.reply;
    int rc = call(s3, (struct s3_request){.method = "HEAD", .key = entry->key});

    if (rc != 0)
        return rc;
    memcpy(s3->etag, reply->etag, sizeof(s3->etag));
    *entry = (struct fs_entry){.key = entry->key,
                               .text = s3->etag,
                               .type = FS_FILE,
                               .mode = 0666,
                               .size = reply->content_length,
                               .mtime_ns = time_of(reply),
                               .is_cold = is_cold(reply->storage_class) ||
                                          *reply->archive_status != '\0'};
    return 0;
}

static int s3_read(struct fs *repo, struct fs_entry *entry, struct fs_io *io)
{
    uint64_t offset = io->offset;
    size_t length = io->length;
    struct s3 *s3 = (struct s3 *)repo;
    const struct s3_reply *reply = &s3->connection.reply;
    char range[80];
    int rc = call(s3, (struct s3_request){.method = "GET",
                                          .key = entry->key,
                                          .etag = entry->text,
                                          .into = io->bytes,
                                          .offset = offset,
                                          .length = length});

    if (rc != 0 && rc != -ESTALE && rc != -ENOENT)
        return rc;
    snprintf(range, sizeof(range), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64,
             offset, offset + length - 1, entry->size);
    if (rc != 0 || reply->length != length ||
        (reply->status == 206 ? strcmp(reply->range, range) != 0
                              : length != entry->size))
        return fs_fail_changed(repo, entry->key);
    entry->mtime_ns = time_of(reply);
    return 0;
}

static int no_memory(struct fs *repo, const char *key)
{
    return fs_fail(repo, -ENOMEM, key, "%s", strerror(ENOMEM));
}

static int add_xml(struct s3 *s3, struct fs_output *out, const char *text)
{
    struct upload *up = out->state;
    size_t len = strlen(text);

    if (mem_reserve(&up->parts, &up->parts_room, up->parts_len + len, 1) != 0)
        return no_memory(&s3->repo, out->key);
    memcpy(up->parts + up->parts_len, text, len);
    up->parts_len += len;
    return 0;
}

static int s3_create(struct fs *repo, struct fs_output *out)
{
    struct timespec time = clock_timespec(out->mtime_ns);
    bool is_whole = out->size <= fs_chunk_size(out->size);
    char id[ID_MAX], query[S3_QUERY_MAX] = "uploadId=";
    struct upload *up = out->state = malloc(sizeof(*up) + is_whole * out->size);
    struct s3 *s3 = (struct s3 *)repo;
    int rc;

    if (up == NULL)
        return no_memory(repo, out->key);
    *up = (struct upload){.query = NULL};
    snprintf(up->mtime, sizeof(up->mtime), "%lld.%09ld", (long long)time.tv_sec,
             time.tv_nsec);
    if (is_whole)
        return 0;
    rc = call(s3, (struct s3_request){.method = "POST",
                                      .key = out->key,
                                      .query = "uploads=",
                                      .mtime = up->mtime,
                                      .body = ""});
    if (rc != 0)
        return rc;
    if (!s3_xml_text(s3_reply_xml(&s3->connection), "UploadId", id, sizeof(id)))
        return malformed(s3, out->key);
    s3_encode(id, false, query + strlen(query));
    if ((up->query = strdup(query)) == NULL)
        return no_memory(repo, out->key);
    return add_xml(s3, out, "<CompleteMultipartUpload>");
}

static int put_part(struct s3 *s3, struct fs_output *out, uint64_t offset,
                    const void *bytes, size_t length)
{
    uint64_t number = offset / fs_chunk_size(out->size) + 1;
    char query[S3_QUERY_MAX], xml[FS_PART_MAX];
    const struct upload *up = out->state;
    int rc;

    snprintf(query, sizeof(query), "partNumber=%" PRIu64 "&%s", number,
             up->query);
    rc = call(s3, (struct s3_request){.method = "PUT",
                                      .key = out->key,
                                      .query = query,
                                      .body = bytes,
                                      .length = length});
    if (rc != 0)
        return rc;
    snprintf(xml, sizeof(xml),
             "<Part><PartNumber>%" PRIu64 "</PartNumber><ETag>%s</ETag></Part>",
             number, s3->connection.reply.etag);
    return add_xml(s3, out, xml);
}

static int s3_write(struct fs *repo, struct fs_output *out, struct fs_io *io)
{
    struct upload *up = out->state;

    if (up->query != NULL)
        return put_part((struct s3 *)repo, out, io->offset, io->bytes,
                        io->length);
    memcpy(up->bytes, io->bytes, io->length);
    return 0;
}

static int copy_parts(struct s3 *s3, struct fs_output *out, const char *source,
                      const char *etag)
{
    const struct upload *up = out->state;
    char query[S3_QUERY_MAX], xml[FS_PART_MAX], part[S3_ETAG_MAX];
    int rc = 0;

    for (uint64_t at = 0; rc == 0 && at < out->size; at += COPY_PART) {
        snprintf(query, sizeof(query), "partNumber=%" PRIu64 "&%s",
                 at / COPY_PART + 1, up->query);
        rc = call(
            s3, (struct s3_request){.method = "PUT",
                                    .key = out->key,
                                    .query = query,
                                    .body = "",
                                    .source = source,
                                    .source_etag = etag,
                                    .offset = at,
                                    .source_length = out->size - at < COPY_PART
                                                         ? out->size - at
                                                         : COPY_PART});
        if (rc == 0 && !s3_xml_text(s3_reply_xml(&s3->connection), "ETag", part,
                                    sizeof(part)))
            rc = malformed(s3, out->key);
        if (rc != 0)
            break;
        snprintf(xml, sizeof(xml),
                 "<Part><PartNumber>%" PRIu64
                 "</PartNumber><ETag>%s</ETag></Part>",
                 at / COPY_PART + 1, part);
        rc = add_xml(s3, out, xml);
    }
    return rc;
}

int fs_s3_copy(struct fs *repo, const struct fs_entry *from, const char *to)
{
    struct fs_output out = {
        .key = to, .size = from->size, .mtime_ns = from->mtime_ns};
    char whole[2 * PATH_MAX], source[6 * PATH_MAX], etag[S3_ETAG_MAX],
        mtime[48];
    struct timespec time = clock_timespec(from->mtime_ns);
    struct s3 *s3 = (struct s3 *)repo;
    int rc;

    snprintf(whole, sizeof(whole), "%s/%s", repo->top + strlen(FS_S3) - 1,
             from->key);
    s3_encode(whole, true, source);
    snprintf(etag, sizeof(etag), "%s", from->text);
    if (from->size <= COPY_PART) {
        snprintf(mtime, sizeof(mtime), "%lld.%09ld", (long long)time.tv_sec,
                 time.tv_nsec);
        rc = call(s3, (struct s3_request){.method = "PUT",
                                          .key = to,
                                          .body = "",
                                          .mtime = mtime,
                                          .source = source,
                                          .source_etag = etag});
        return rc != 0 || s3_xml_text(s3_reply_xml(&s3->connection), "ETag",
                                      etag, sizeof(etag))
                   ? rc
                   : malformed(s3, to);
    }
    if ((rc = s3_create(repo, &out)) == 0 &&
        (rc = copy_parts(s3, &out, source, etag)) == 0 &&
        (rc = repo->ops->finish(repo, &out)) == 0)
        rc = repo->ops->publish(repo, &out, NULL);
    if (out.state != NULL)
        repo->ops->discard(repo, &out);
    return rc;
}

const char *fs_s3_upload(const struct fs_output *out)
{
    return ((const struct upload *)out->state)->query;
}

int fs_s3_join(struct fs *repo, struct fs_output *out, const char *upload)
{
    struct upload *up = out->state =
        mem_calloc(1, sizeof(*up) + strlen(upload) + 1);

    if (up == NULL)
        return no_memory(repo, out->key);
    up->query = memcpy(up->bytes, upload, strlen(upload) + 1);
    return 0;
}

void fs_s3_leave(struct fs_output *out, char *part_out)
{
    struct upload *up = out->state;

    snprintf(part_out, FS_PART_MAX, "%.*s", (int)up->parts_len,
             up->parts != NULL ? up->parts : "");
    free(up->parts);
    free(up);
    out->state = NULL;
}

int fs_s3_add_part(struct fs *repo, struct fs_output *out, const char *part)
{
    return add_xml((struct s3 *)repo, out, part);
}

static int s3_finish(struct fs *repo, struct fs_output *out)
{
    const struct upload *up = out->state;

    return up->query != NULL
               ? add_xml((struct s3 *)repo, out, "</CompleteMultipartUpload>")
               : 0;
}

/* True if an attempt whose reply was lost has made the object: it has our size
 * and mtime, and is not the one that was to be replaced. */
static bool adopt(struct s3 *s3, struct fs_output *out, const char *if_match)
{
    struct fs_entry now = {.key = out->key};
    char error[FS_ERROR_MAX];
    bool is_ours;

    memcpy(error, s3->repo.error, sizeof(error));
    is_ours = s3->connection.was_repeated && s3_stat(&s3->repo, &now) == 0 &&
              now.size == out->size && now.mtime_ns == out->mtime_ns &&
              (if_match == NULL || *if_match == '\0' ||
               strcmp(if_match, s3->etag) != 0);
    memcpy(s3->repo.error, error, sizeof(error));
    if (is_ours)
        memcpy(out->etag, s3->etag, sizeof(out->etag));
    return is_ours;
}

static int s3_publish(struct fs *repo, struct fs_output *out,
                      const char *if_match)
{
    struct s3 *s3 = (struct s3 *)repo;
    struct upload *up = out->state;
    bool is_whole = up->query == NULL;
    struct s3_xml xml, inside;
    int rc = call(s3, (struct s3_request){
                          .method = is_whole ? "PUT" : "POST",
                          .key = out->key,
                          .query = up->query,
                          .etag = if_match,
                          .mtime = is_whole ? up->mtime : NULL,
                          .body = is_whole ? up->bytes : up->parts,
                          .length = is_whole ? out->size : up->parts_len});

    if (if_match != NULL && (rc == -ESTALE || rc == -ENOENT))
        return adopt(s3, out, if_match)
                   ? 0
                   : fs_fail(repo, -EEXIST, out->key,
                             "was changed by somebody else meanwhile, and is "
                             "left alone");
    /* NoSuchUpload: some stores forget an upload as soon as it is complete. */
    if (rc != 0 && !is_whole && s3->connection.reply.status == 404)
        return adopt(s3, out, if_match) ? 0 : rc;
    if (rc == 0 && is_whole)
        memcpy(out->etag, s3->connection.reply.etag, sizeof(out->etag));
    if (rc != 0 || is_whole)
        return rc;
    xml = s3_reply_xml(&s3->connection);
    if (!s3_xml_next(&xml, "CompleteMultipartUploadResult", &inside))
        return malformed(s3, out->key);
    s3_xml_text(inside, "ETag", out->etag, sizeof(out->etag));
    free(up->query);
    up->query = NULL;
    return 0;
}

static void s3_discard(struct fs *repo, struct fs_output *out)
{
    struct upload *up = out->state;
    char error[FS_ERROR_MAX];

    memcpy(error, repo->error, sizeof(error));
    if (up->query != NULL)
        call((struct s3 *)repo, (struct s3_request){.method = "DELETE",
                                                    .key = out->key,
                                                    .query = up->query,
                                                    .is_cleanup = true});
    memcpy(repo->error, error, sizeof(error));
    free(up->query);
    free(up->parts);
    free(up);
    out->state = NULL;
}

/* Open, check, wait and release do nothing: each request is independent, and
 * complete when it returns. */
static int s3_open(struct fs *repo, const struct fs_entry *entry,
                   uint64_t *size_out)
{
    return 0;
}

static int s3_check(struct fs *repo, const struct fs_entry *entry)
{
    return 0;
}

static int s3_wait(struct fs *repo, const char *key, struct fs_io *io)
{
    return 0;
}

static void s3_release(struct fs *repo)
{
}

static int s3_remove(struct fs *repo, const struct fs_entry *entry)
{
    int rc = call((struct s3 *)repo,
                  (struct s3_request){.method = "DELETE", .key = entry->key});

    return rc == -ENOENT ? 0 : rc;
}

struct fs *fs_s3_clone(const struct fs *repo)
{
    const struct s3 *from = (const struct s3 *)repo;
    struct s3 *s3 = mem_calloc(1, sizeof(*s3));

    if (s3 == NULL)
        return NULL;
    fs_init(&s3->repo, repo->ops, repo->top, repo->is_stopped);
    memcpy(s3->prefix, from->prefix, sizeof(s3->prefix));
    s3->connection.config = from->connection.config;
    s3->connection.options = from->connection.options;
    memcpy(s3->connection.origin, from->connection.origin,
           sizeof(s3->connection.origin));
    memcpy(s3->connection.base, from->connection.base,
           sizeof(s3->connection.base));
    return &s3->repo;
}

struct fs *fs_s3_clone_below(const struct fs *repo, const char *key)
{
    struct s3 *s3 = (struct s3 *)fs_s3_clone(repo);

    if (s3 != NULL) {
        size_t top = strlen(s3->repo.top), prefix = strlen(s3->prefix);

        snprintf(s3->repo.top + top, sizeof(s3->repo.top) - top, "/%s", key);
        snprintf(s3->prefix + prefix, sizeof(s3->prefix) - prefix, "%s/", key);
    }
    return (struct fs *)s3;
}

static void s3_close(struct fs *repo)
{
    struct s3 *s3 = (struct s3 *)repo;

    s3_connection_fini(&s3->connection);
    free(s3->own_config);
    free(s3);
}

static const struct fs_ops ops = {.is_flat = true,
                                  .list = s3_list,
                                  .stat = s3_stat,
                                  .open = s3_open,
                                  .read = s3_read,
                                  .check = s3_check,
                                  .release = s3_release,
                                  .wait = s3_wait,
                                  .create = s3_create,
                                  .write = s3_write,
                                  .finish = s3_finish,
                                  .publish = s3_publish,
                                  .discard = s3_discard,
                                  .remove = s3_remove,
                                  .close = s3_close};

/* True if the text is NULL or one word, as an HTTP header needs it. */
static bool is_word(const char *text)
{
    return text == NULL || (*text != '\0' && strpbrk(text, " \t\r\n") == NULL);
}

static int configure(struct s3 *s3, const char *name, bool is_anonymous)
{
    const struct fs_s3_options *options = &s3->connection.options.s3;
    size_t len = strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789.-_"
                              "ABCDEFGHIJKLMNOPQRSTUVWXYZ");
    const char *prefix = name + len + (name[len] == '/');
    char bucket[BUCKET_MAX + 1], *error = s3->connection.error;

    if (len == 0 || len > BUCKET_MAX || strchr("/", name[len]) == NULL ||
        strlen(prefix) >= S3_KEY_MAX ||
        (*prefix != '\0' && !fs_key_is_valid(prefix))) {
        snprintf(error, S3_TEXT_MAX, "not of the form s3://BUCKET/PREFIX");
        return -1;
    }
    if (!is_word(options->sse) || !is_word(options->kms_key)) {
        snprintf(error, S3_TEXT_MAX,
                 "--sse and --sse-kms-key-id take one word");
        return -1;
    }
    snprintf(bucket, sizeof(bucket), "%.*s", (int)len, name);
    snprintf(s3->prefix, sizeof(s3->prefix), "%s%s", prefix,
             *prefix ? "/" : "");
    if (s3_config_read(s3->own_config, is_anonymous, error) != 0)
        return -1;
    return s3_connection_aim(&s3->connection, bucket);
}

struct fs *fs_s3_open(const char *url, const struct fs_options *options,
                      char *error)
{
    struct s3 *s3 = mem_calloc(1, sizeof(*s3));

    if (s3 == NULL)
        return NULL;
    fs_init(&s3->repo, &ops, url, options->is_stopped);
    s3->connection.options = *options;
    s3->connection.config = s3->own_config =
        mem_calloc(1, sizeof(*s3->own_config));
    if (s3->own_config != NULL) {
        /* Of "s3://" alone, only "s3:" is left; zeros follow. */
        if (configure(s3, s3->repo.top + strlen(FS_S3),
                      options->is_anonymous) == 0)
            return &s3->repo;
        snprintf(error, FS_ERROR_MAX, "%s: %s", url, s3->connection.error);
    }
    s3_close(&s3->repo);
    return NULL;
}

bool fs_s3_store(char *store_out, size_t room)
{
    char error[S3_TEXT_MAX];
    struct s3_config config;
    size_t len;

    if (s3_config_read(&config, true, error) != 0 ||
        strchr(config.endpoint, '@') != NULL)
        return false;
    for (len = strlen(config.endpoint);
         len > 0 && config.endpoint[len - 1] == '/';)
        config.endpoint[--len] = '\0';
    snprintf(store_out, room, "%s",
             len == 0 || strstr(config.endpoint, ".amazonaws.com") != NULL
                 ? "AWS"
                 : config.endpoint);
    return true;
}
