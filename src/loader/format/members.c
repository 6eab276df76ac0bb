/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A member consists of optional extension headers (GNU's long names, pax
 * records), its own header, and its data.
 *
 * An archive ends with blocks of zeros. A valid header after them begins
 * another archive; anything else is ignored, as by tar(1).
 */
#include "loader/format/members.h"

#include <errno.h>
#include <string.h>

#define LINK 157 /* in the header */
#define LINK_SIZE 100
#define OWNER 265

void members_init(struct members *members, struct window *window)
{
    members->window = window;
    members->at = 0;
    members->archive = 0;
    members->sparse = (struct sparse){.runs = NULL};
}

void members_fini(struct members *members)
{
    sparse_fini(&members->sparse);
}

static int set_name(struct members_name *name, const char *text, size_t length)
{
    if (length >= sizeof(name->text))
        return -EPROTO;
    memcpy(name->text, text, length);
    name->text[length] = '\0';
    name->length = strlen(name->text);
    return 0;
}

static void forget(struct members *m)
{
    m->name.length = 0;
    m->link.length = 0;
    m->size = -1;
    sparse_clear(&m->sparse);
}

/*
 * Read the next nonzero header, and leave m->at there. The block is copied,
 * since the window may move on.
 */
static int next_header(struct members *m, unsigned char *block,
                       struct tar_header *header)
{
    uint64_t size = m->window->source->size;
    const unsigned char *bytes;
    bool has_ended = false;
    int rc;

    for (; m->at < size; m->at += TAR_BLOCK) {
        if (has_ended && size - m->at < TAR_BLOCK)
            return -ENODATA;
        rc = window_look(m->window, m->at, TAR_BLOCK, &bytes);
        if (rc == 0)
            rc = tar_header_decode(bytes, header);
        if (rc == -EPROTO && has_ended)
            return -ENODATA;
        if (rc != 0)
            return rc;
        if (!header->is_end) {
            m->archive += has_ended;
            memcpy(block, bytes, TAR_BLOCK);
            return 0;
        }
        has_ended = true;
    }
    return -ENODATA;
}

static int take_record(struct members *m, struct tar_pax *record)
{
    if (tar_pax_is(record, "linkpath"))
        return set_name(&m->link, record->value, record->value_length);
    if (!tar_pax_is(record, "size"))
        return sparse_take_record(&m->sparse, record);
    m->size = tar_decimal(&record->value, record->value + record->value_length);
    return m->size < 0 ? -EPROTO : 0;
}

static int take_records(struct members *m, const char *data, size_t size)
{
    struct tar_pax record;
    size_t at = 0, length;
    const char *path = tar_pax_path(data, size, &length);
    int rc = path != NULL ? set_name(&m->name, path, length) : 0;

    while (rc == 0 && tar_pax_next(data, size, &at, &record))
        rc = take_record(m, &record);
    return rc;
}

/* Apply an extension header to the member that follows it. */
static int take_more(struct members *m, char type, uint64_t at, uint64_t size)
{
    const unsigned char *bytes;
    const char *text;
    int rc;

    if (size > WINDOW_SIZE)
        return -EPROTO;
    rc = window_look(m->window, at, (size_t)size, &bytes);
    if (rc != 0)
        return rc;
    text = (const char *)bytes;
    if (type == 'L' || type == 'K')
        return set_name(type == 'L' ? &m->name : &m->link, text,
                        strnlen(text, (size_t)size));
    return take_records(m, text, (size_t)size);
}

static bool says_more(char type)
{
    return type == 'L' || type == 'K' || type == 'x' || type == 'X';
}

/*
 * Decide whether data follow a header. Links, directories and devices have
 * none, but some programs give a size all the same, and others do store a hard
 * link's data. So this tests whether the next block is a header.
 */
static int has_data(struct members *m, char type, uint64_t at, uint64_t size,
                    bool *has_out)
{
    uint64_t end = m->window->source->size;
    const unsigned char *bytes;
    struct tar_header next;
    int rc;

    *has_out = size > 0;
    if (type < '1' || type > '6' || size == 0)
        return 0;
    *has_out = false;
    if (end - at < TAR_BLOCK)
        return 0;
    rc = window_look(m->window, at, TAR_BLOCK, &bytes);
    if (rc == 0)
        *has_out = tar_header_decode(bytes, &next) != 0;
    return rc;
}

/* Complete a member from its own header; extension headers take precedence. */
static int finish(struct members *m, const unsigned char *block,
                  const struct tar_header *header, struct member *member)
{
    const char *link = (const char *)block + LINK;
    uint64_t at = m->at + TAR_BLOCK, left;
    uint64_t size = m->size >= 0 ? (uint64_t)m->size : header->size;
    bool has;
    int rc = 0;

    if (m->name.length == 0)
        rc = set_name(&m->name, header->name, strlen(header->name));
    if (rc == 0 && m->link.length == 0)
        rc = set_name(&m->link, link, strnlen(link, LINK_SIZE));
    if (rc == 0 && header->type == 'S')
        rc = sparse_read_header(&m->sparse, m->window, block, &at);
    if (rc == 0)
        rc = has_data(m, header->type, at, size, &has);
    if (rc != 0)
        return rc;
    size = has ? size : 0;
    left = m->window->source->size - at;
    if (size > left)
        return -EPROTO;
    m->at = tar_padded(size) < left ? at + tar_padded(size) : at + left;
    if (m->sparse.is_text)
        rc = sparse_read_text(&m->sparse, m->window, &at, &size);
    if (rc == 0 && m->sparse.is_set)
        rc = sparse_check(&m->sparse, size);
    member->type =
        header->type == '7' || header->type == 'S' ? '0' : header->type;
    member->sparse = m->sparse.is_set ? &m->sparse : NULL;
    member->is_by_webdataset = memcmp(block + OWNER, "bigdata", 8) == 0;
    member->data = at;
    member->stored = size;
    return rc;
}

int members_next(struct members *m, struct member *member_out)
{
    unsigned char block[TAR_BLOCK];
    struct member member = {.name = &m->name, .link = &m->link};
    struct tar_header header;
    bool is_begun = false;
    int rc;

    forget(m);
    while ((rc = next_header(m, block, &header)) == 0) {
        if (!is_begun || member.archive != m->archive)
            member.begin = m->at;
        member.archive = m->archive;
        is_begun = true;
        if (!says_more(header.type))
            break;
        if (header.size > m->window->source->size - m->at - TAR_BLOCK)
            return -EPROTO;
        rc = take_more(m, header.type, m->at + TAR_BLOCK, header.size);
        if (rc != 0)
            return rc;
        m->at += TAR_BLOCK + tar_padded(header.size);
    }
    if (rc == -ENODATA && is_begun) /* more was said of none */
        rc = -EPROTO;
    if (rc == 0)
        rc = finish(m, block, &header, &member);
    if (rc == 0)
        *member_out = member;
    return rc;
}
