/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The happy path: one PROCMAP_QUERY finds an anonymous mapping around the range.
 * Before Linux 6.11 the pagemap shows that all pages are anonymous, and the long
 * text of /proc/self/maps is read only if some are not, or are still untouched.
 *
 * Written pages of a private mapping are anonymous too, like the first page of a
 * program's static arrays.
 */
#include "net/local/backing.h"

#include "base/fd.h"
#include "base/number.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#define MAPS "/proc/self/maps"
#define PAGEMAP "/proc/self/pagemap"
#define PAGE_IS_THERE (1ull << 63)
#define PAGE_IS_SHARED (1ull << 61) /* or a file's */
#define PAGES_AT_ONCE 512u

/* The argument of PROCMAP_QUERY, which older headers lack. */
struct mapping {
    uint64_t size, how, address;
    uint64_t begin, end, rights, page_size, offset, inode;
    uint32_t major, minor;
    uint64_t unused[3];
};

#ifndef QUERY /* a test has one that Linux does not know */
#define QUERY _IOWR('f', 17, struct mapping)
#endif
#define QUERY_OR_NEXT 0x10u

static int query(int fd, uint64_t address, struct mapping *mapping)
{
    *mapping = (struct mapping){
        .size = sizeof(*mapping), .how = QUERY_OR_NEXT, .address = address};
    return ioctl(fd, QUERY, mapping) == 0 ? 0 : -errno;
}

static bool are_anonymous(int pagemap, uint64_t begin, uint64_t end)
{
    uint64_t size = (uint64_t)getpagesize(), entries[PAGES_AT_ONCE];

    for (uint64_t page = begin / size; page * size < end;
         page += PAGES_AT_ONCE) {
        size_t count = least((end - 1) / size + 1 - page, PAGES_AT_ONCE);

        if (pread(pagemap, entries, count * 8, (off_t)page * 8) !=
            (ssize_t)count * 8)
            return false;
        for (size_t i = 0; i < count; i++)
            if ((entries[i] & (PAGE_IS_THERE | PAGE_IS_SHARED)) !=
                PAGE_IS_THERE)
                return false;
    }
    return true;
}

/* As backing_has_file(), for the part of the range that lies in one mapping. */
static bool is_file(const struct backing *backing,
                    const struct mapping *mapping, uint64_t begin, uint64_t end)
{
    bool is_copied;
    int pagemap;

    if (mapping->inode == 0 || mapping->end <= begin || mapping->begin >= end ||
        mapping->page_size > (uint64_t)getpagesize())
        return false;
    for (unsigned i = 0; i < BACKING_DEVICES; i++)
        if (backing->in_memory[i] == makedev(mapping->major, mapping->minor))
            return false;
    pagemap = open(PAGEMAP, O_RDONLY | O_CLOEXEC);
    if (pagemap < 0)
        return true;
    is_copied = are_anonymous(pagemap, greatest(begin, mapping->begin),
                              least(end, mapping->end));
    close(pagemap);
    return !is_copied;
}

static bool text_has_file(const struct backing *backing, uint64_t begin,
                          uint64_t end)
{
    FILE *text = fopen(MAPS, "re");
    struct mapping at = {0};
    bool has_file = text == NULL;

    while (!has_file && at.end < end)
        has_file =
            fscanf(text,
                   "%" SCNx64 "-%" SCNx64 " %*s %*s %x:%x %" SCNu64 "%*[^\n]",
                   &at.begin, &at.end, &at.major, &at.minor, &at.inode) != 5 ||
            is_file(backing, &at, begin, end);
    if (text != NULL)
        fclose(text);
    return has_file;
}

bool backing_has_file(const struct backing *backing, uint64_t begin,
                      uint64_t end)
{
    struct mapping mapping;

    if (!backing->can_query)
        return !are_anonymous(backing->fd, begin, end) &&
               text_has_file(backing, begin, end);
    for (; begin < end; begin = mapping.end) {
        if (query(backing->fd, begin, &mapping) != 0)
            return text_has_file(backing, begin, end);
        if (is_file(backing, &mapping, begin, end))
            return true;
    }
    return false;
}

/* Return the device of an open file, or 0. Takes the descriptor. */
static dev_t take_device(int fd)
{
    struct stat attr = {0};

    if (fd >= 0) {
        fstat(fd, &attr);
        close(fd);
    }
    return attr.st_dev;
}

void backing_open(struct backing *backing)
{
    struct mapping first;

    /* Anonymous and System V shared memory have the device of a memfd. */
    backing->in_memory[0] = take_device(memfd_create("", MFD_CLOEXEC));
    backing->in_memory[1] = take_device(open("/dev/shm", O_PATH | O_CLOEXEC));
    backing->in_memory[2] = take_device(open("/dev/zero", O_PATH | O_CLOEXEC));
    backing->is_open = true;
    backing->fd = fd_keep(open(MAPS, O_RDONLY | O_CLOEXEC));
    backing->can_query = query(backing->fd, 0, &first) == 0;
    if (backing->can_query || backing->fd < 0)
        return;
    close(backing->fd);
    backing->fd = fd_keep(open(PAGEMAP, O_RDONLY | O_CLOEXEC));
}

void backing_close(struct backing *backing)
{
    if (backing->is_open && backing->fd >= 0)
        close(backing->fd);
    backing->is_open = false;
}
