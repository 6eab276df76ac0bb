/* SPDX-License-Identifier: BSD-3-Clause */
#include "server/copies/names/part.h"

#include "base/crc32c.h"
#include "base/err.h"
#include "base/mem.h"
#include "meta/kv.h"

#include <assert.h>
#include <endian.h>
#include <string.h>

#define MAGIC 0x504e5043u /* "CPNP" */
#define ROOM_LEAST 1024

enum head_flags {
    IS_FIRST = 1,
    WANTS_SYNC = 2,
    FROM_IS_PARTIAL = 4,
    TO_IS_PARTIAL = 8,
    ALL_FLAGS = 15,
};

/* The head of a part on the wire: little-endian. */
struct head {
    uint32_t magic;
    uint32_t check; /* CRC32C of all that follows */
    uint32_t flags;
    uint32_t zero;
    uint64_t from_run;
    uint64_t from_number;
    uint64_t to_run;
    uint64_t to_number;
};
static_assert(sizeof(struct head) == PART_HEAD_LEN, "no padding");
#define CHECKED_FROM offsetof(struct head, flags)

/* The head of a record on the wire. Key and value follow. */
struct change_head {
    uint8_t kind;
    uint8_t zero;
    uint16_t key_len;
    uint32_t value_len;
};
static_assert(sizeof(struct change_head) == 8, "no padding");

static int make_room(struct part_bytes *bytes, size_t more)
{
    size_t room = bytes->room > 0 ? bytes->room : ROOM_LEAST;
    uint8_t *at;

    if (bytes->room - bytes->len >= more)
        return 0;
    while (room - bytes->len < more)
        room *= 2;
    at = mem_grow(bytes->at, room, 1);
    if (at == NULL)
        return -ENOMEM;
    bytes->at = at;
    bytes->room = room;
    return 0;
}

static void append(struct part_bytes *bytes, const void *from, size_t len)
{
    if (len > 0)
        memcpy(bytes->at + bytes->len, from, len);
    bytes->len += len;
}

int part_add(struct part_bytes *bytes, const struct part_record *record)
{
    struct change_head head = {.kind = (uint8_t)record->kind,
                               .key_len = htole16((uint16_t)record->key_len),
                               .value_len =
                                   htole32((uint32_t)record->value_len)};
    int rc =
        make_room(bytes, sizeof(head) + record->key_len + record->value_len);

    if (rc != 0)
        return rc;
    append(bytes, &head, sizeof(head));
    append(bytes, record->key, record->key_len);
    append(bytes, record->value, record->value_len);
    return 0;
}

bool part_replace(struct part_bytes *bytes, size_t at,
                  const struct part_record *record)
{
    struct part part = {.at = bytes->at + at, .end = bytes->at + bytes->len};
    struct part_record old;

    if (!part_next(&part, &old) || old.kind != record->kind ||
        old.key_len != record->key_len || old.value_len != record->value_len ||
        memcmp(old.key, record->key, old.key_len) != 0)
        return false;
    if (old.value_len > 0)
        memcpy(bytes->at + ((const uint8_t *)old.value - bytes->at),
               record->value, old.value_len);
    return true;
}

void part_bytes_fini(struct part_bytes *bytes)
{
    free(bytes->at);
    *bytes = (struct part_bytes){0};
}

void part_seal(uint8_t *bytes, size_t len, const struct part_head *head)
{
    struct head raw = {
        .magic = htole32(MAGIC),
        .flags = htole32((head->is_first ? IS_FIRST : 0u) |
                         (head->wants_sync ? WANTS_SYNC : 0u) |
                         (head->from.is_partial ? FROM_IS_PARTIAL : 0u) |
                         (head->to.is_partial ? TO_IS_PARTIAL : 0u)),
        .from_run = htole64(head->from.run),
        .from_number = htole64(head->from.number),
        .to_run = htole64(head->to.run),
        .to_number = htole64(head->to.number),
    };

    assert(len >= sizeof(raw));
    memcpy(bytes, &raw, sizeof(raw));
    raw.check = htole32(crc32c(0, bytes + CHECKED_FROM, len - CHECKED_FROM));
    memcpy(bytes, &raw, sizeof(raw));
}

bool part_next(struct part *part, struct part_record *record_out)
{
    size_t left = (size_t)(part->end - part->at);
    struct change_head head;

    if (left < sizeof(head))
        return false;
    memcpy(&head, part->at, sizeof(head));
    left -= sizeof(head);
    record_out->kind = (enum part_kind)head.kind;
    record_out->key = part->at + sizeof(head);
    record_out->key_len = le16toh(head.key_len);
    record_out->value_len = le32toh(head.value_len);
    if (head.zero != 0 || record_out->key_len > left ||
        record_out->value_len > left - record_out->key_len)
        return false;
    record_out->value = (const uint8_t *)record_out->key + record_out->key_len;
    part->at = (const uint8_t *)record_out->value + record_out->value_len;
    return true;
}

/* True if the record is valid after `before`, whose kind is 0 at the start. */
static bool fits(const struct part_record *record,
                 const struct part_record *before)
{
    bool is_in_range = before->kind == PART_RANGE || before->kind == PART_PAIR;

    if (record->key_len > KV_KEY_MAX || record->value_len > KV_VALUE_MAX)
        return false;
    switch (record->kind) {
    case PART_PUT:
        return record->key_len > 0;
    case PART_DEL:
        return record->key_len > 0 && record->value_len == 0;
    case PART_RANGE:
        return record->value_len == 0;
    case PART_PAIR:
        return is_in_range && kv_compare(before->key, before->key_len,
                                         record->key, record->key_len) < 0;
    case PART_END:
        return is_in_range && record->key_len == 0 && record->value_len == 0;
    }
    return false;
}

static bool is_sound(struct part part)
{
    struct part_record record, before = {0};

    for (; part_next(&part, &record); before = record)
        if (!fits(&record, &before))
            return false;
    return part.at == part.end;
}

int part_open(const uint8_t *bytes, size_t len, struct part *part_out)
{
    struct head raw;
    uint32_t flags;

    if (len < sizeof(raw))
        return -ERR_PROTOCOL;
    memcpy(&raw, bytes, sizeof(raw));
    if (le32toh(raw.magic) != MAGIC)
        return -ERR_PROTOCOL;
    if (le32toh(raw.check) !=
        crc32c(0, bytes + CHECKED_FROM, len - CHECKED_FROM))
        return -ERR_CORRUPT;
    flags = le32toh(raw.flags);
    *part_out = (struct part){
        .head = {.from = {.run = le64toh(raw.from_run),
                          .number = le64toh(raw.from_number),
                          .is_partial = (flags & FROM_IS_PARTIAL) != 0},
                 .to = {.run = le64toh(raw.to_run),
                        .number = le64toh(raw.to_number),
                        .is_partial = (flags & TO_IS_PARTIAL) != 0},
                 .is_first = (flags & IS_FIRST) != 0,
                 .wants_sync = (flags & WANTS_SYNC) != 0},
        .at = bytes + sizeof(raw),
        .end = bytes + len,
    };
    if ((flags & ~(uint32_t)ALL_FLAGS) != 0 || raw.zero != 0 ||
        !is_sound(*part_out))
        return -ERR_PROTOCOL;
    return 0;
}
