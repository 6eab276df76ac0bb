/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Lets glibc's own streams read and write descriptors of ours.
 *
 * A stream makes its system calls through two exported tables of functions, for bytes and
 * for wide characters, which have been part of glibc's ABI since 2.1. When the process first
 * uses the cluster, a few entries are replaced. Buffers, positions and modes stay glibc's.
 *
 * fopencookie(3) cannot serve. Its streams have no wide characters, and no existing stream
 * can become one: after `program >capstan:/log`, C++'s std::cout would write nothing.
 *
 * Possible failure modes are: the tables are not as expected, or cannot be changed. That is
 * logged, and streams on our descriptors then fail with EBADF.
 */
#include "preload/preload.h"

#include "base/log.h"
#include "posix/attr.h"
#include "preload/real.h"

#include <fcntl.h>
#include <link.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>

constexpr size_t BUFFER_BYTES = 64u << 10; /* of a stream that can write */

/* The beginning of glibc's struct _IO_jump_t. */
struct jumps {
    void *others[13];
    int (*allocate)(FILE *stream);
    ssize_t (*read)(FILE *stream, void *data, ssize_t len);
    ssize_t (*write)(FILE *stream, const void *data, ssize_t len);
    off_t (*seek)(FILE *stream, off_t offset, int whence);
    int (*close)(FILE *stream);
    int (*stat)(FILE *stream, void *attr);
};

/* glibc exports these without a header. musl lacks them. */
[[gnu::weak]] extern struct jumps _IO_file_jumps, _IO_wfile_jumps;
[[gnu::weak]] extern FILE *_IO_list_all;
[[gnu::weak]] ssize_t _IO_file_read(FILE *stream, void *data, ssize_t len);
[[gnu::weak]] void _IO_setb(FILE *stream, char *begin, char *end, int is_freed);
[[gnu::weak]] void _IO_list_lock(void), _IO_list_unlock(void);

static struct jumps glibc;

static int allocate_hook(FILE *stream)
{
    size_t size = __fwritable(stream) ? BUFFER_BYTES : ATTR_IO_LIBRARY;
    char *buffer;

    if (!px_has(stream->_fileno))
        return glibc.allocate(stream);
    if ((buffer = malloc(size)) == NULL)
        return EOF;
    _IO_setb(stream, buffer, buffer + size, 1);
    return 1;
}

static ssize_t read_hook(FILE *stream, void *data, ssize_t len)
{
    return px_has(stream->_fileno) ? read(stream->_fileno, data, (size_t)len)
                                   : glibc.read(stream, data, len);
}

/* @return the bytes that were written. Fewer than `len` set the stream's error. */
static ssize_t write_hook(FILE *stream, const void *data, ssize_t len)
{
    ssize_t sum = 0, done = 0;

    if (!px_has(stream->_fileno))
        return glibc.write(stream, data, len);
    while (sum < len && (done = write(stream->_fileno, (const char *)data + sum,
                                      (size_t)(len - sum))) >= 0)
        sum += done;
    if (done < 0)
        stream->_flags |= _IO_ERR_SEEN;
    if (stream->_offset >= 0)
        stream->_offset += sum;
    return sum;
}

static off_t seek_hook(FILE *stream, off_t offset, int whence)
{
    return px_has(stream->_fileno) ? lseek(stream->_fileno, offset, whence)
                                   : glibc.seek(stream, offset, whence);
}

/* The library's own streams have hidden descriptors. */
static int close_hook(FILE *stream)
{
    if (px_has(stream->_fileno) || px_is_inside())
        return close(stream->_fileno);
    px_fd_closed(stream->_fileno);
    return glibc.close(stream);
}

static int stat_hook(FILE *stream, void *attr)
{
    return px_has(stream->_fileno) ? fstat(stream->_fileno, attr)
                                   : glibc.stat(stream, attr);
}

/* For dl_iterate_phdr(). @return 1 if the loader has made the address read-only. */
static int is_protected(struct dl_phdr_info *object, size_t size, void *address)
{
    uintptr_t page = (uintptr_t)sysconf(_SC_PAGESIZE);

    for (size_t i = 0; i < object->dlpi_phnum; i++) {
        const ElfW(Phdr) *part = &object->dlpi_phdr[i];
        uintptr_t begin = object->dlpi_addr + part->p_vaddr;

        if (part->p_type == PT_GNU_RELRO && (uintptr_t)address >= begin &&
            (uintptr_t)address < ((begin + part->p_memsz) & -page))
            return 1;
    }
    return 0;
}

static bool hook_table(struct jumps *table)
{
    uintptr_t page = (uintptr_t)table & -(uintptr_t)sysconf(_SC_PAGESIZE);
    size_t len = (uintptr_t)table + sizeof(*table) - page;

    if (table == NULL || table->read != _IO_file_read ||
        mprotect((void *)page, len, PROT_READ | PROT_WRITE) != 0)
        return false;
    if (table == &_IO_file_jumps) {
        glibc = *table;
        atomic_thread_fence(memory_order_release);
        table->allocate = allocate_hook;
    }
    table->read = read_hook;
    table->write = write_hook;
    table->seek = seek_hook;
    table->close = close_hook;
    table->stat = stat_hook;
    if (dl_iterate_phdr(is_protected, &table->stat) != 0)
        mprotect((void *)page, len, PROT_READ);
    return true;
}

static void hook_tables(void)
{
    if (!hook_table(&_IO_file_jumps) || !hook_table(&_IO_wfile_jumps))
        log_error(
            "the streams of this C library cannot be served: use a mount");
}

void px_stdio_hook(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    pthread_once(&once, hook_tables);
}

/* Like exit(3), it does not wait for a stream's lock. */
void px_stdio_flush(void)
{
    if (glibc.write == NULL)
        return;
    _IO_list_lock();
    for (FILE *stream = _IO_list_all; stream != NULL; stream = stream->_chain)
        if (px_has(stream->_fileno) && __fpending(stream) > 0)
            fflush_unlocked(stream);
    _IO_list_unlock();
}
