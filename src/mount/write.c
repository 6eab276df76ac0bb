/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Changes the bytes of open files: writes, write-backs, copies and allocations.
 *
 * A write of the kernel (up to 1 MiB) is one call of the library, from where the request
 * lies. With --close-to-open most writes are buffered instead (write_behind.h).
 *
 * Possible failure modes are the library's.
 */
#include "mount/file.h"

#include "base/array.h"
#include "base/log.h"
#include "base/number.h"
#include "mount/refresh.h"
#include "mount/set_id.h"
#include "mount/write_source.h"

#include <capstan/mount.h>
#include <capstan/tier.h>

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

/* A write past the cache is not buffered while another opening uses the cache. */
static bool may_wait(struct fuse_fs *fs, const struct open_file *file,
                     const struct fuse_file_info *info)
{
    return fs->behind != NULL &&
           !(info->flags & (O_APPEND | O_DSYNC | O_DIRECT)) &&
           (file->pages.is_cached || !pages_view(fs, file->ino).is_cached);
}

/* Prepares a change of the file's bytes that is not buffered. */
static void begin_write(fuse_req_t req, struct open_file *file)
{
    behind_drain(fs_of(req)->behind, file->ino);
    set_id_drop(req, file);
    fs_enter_writer(req);
    opens_pass_first(file);
    file->is_dirty = true;
}

/* Write a new file's first bytes, with their sync if the last new file had no more.
 * The file stays clean meanwhile, so that the write of another thread is not missed. */
static int write_first(fuse_req_t req, struct open_file *open_file,
                       struct capstan_file *file,
                       const struct page_bytes *bytes)
{
    bool is_synced = false;
    size_t done;
    int rc;

    behind_drain(fs_of(req)->behind, open_file->ino);
    set_id_drop(req, open_file);
    fs_enter_writer(req);
    rc = fs_of(req)->syncs_first_writes
             ? capstan_file_write_first(file, bytes->data, bytes->size,
                                        &is_synced)
             : capstan_file_write(file, 0, bytes->data, bytes->size, &done);
    if (!is_synced)
        open_file->is_dirty = true;
    return rc;
}

static bool claim_first(struct open_file *file, const struct page_bytes *bytes,
                        const struct fuse_file_info *info)
{
    enum first_write due = FIRST_DUE;

    return bytes->offset == 0 && bytes->size <= CAPSTAN_FIRST_WRITE_MAX &&
           !(info->flags & O_APPEND) &&
           atomic_compare_exchange_strong(&file->first_write, &due, FIRST_ONLY);
}

/* A write(2) under way. */
struct file_write {
    fuse_req_t req;
    struct open_file *file;
    struct page_bytes bytes;
    struct twin_io io;
    struct deferred *deferred;
    struct byte_range stale; /* pages to drop before the answer */
    uint64_t padded;         /* an earlier page to drop; or FILE_END */
    bool has_dropped;        /* the pages of io.passing */
    bool is_ended;           /* for its twins and its coherence */
};

/* Refuse zeros that a write-back beside the write may have made. The page's drop waits for
 * that write-back. An earlier one is no proof: it may have ended before the write began. */
static int check_zeros(struct fuse_fs *fs, uint64_t ino,
                       const struct twin_exposure *exposed)
{
    uint64_t at = exposed->range.begin;

    if (exposed->filled != 0)
        parked_drop_page(fs, ino, at);
    if (!twins_are_written_back(fs->twins, ino, at,
                                greatest(exposed->filled, 1)))
        return 0;
    log_error("inode %#llx: Linux may have zeroed the write at %llu, which "
              "extends a mapped page: see capstan-posix(7)",
              (unsigned long long)ino, (unsigned long long)at);
    return worker_self()->is_resuming ||
                   twins_are_written_back(fs->twins, ino, at, exposed->now)
               ? -EIO
               : 0;
}

/* Mend the request where it lies, so that the next daemon finds it mended. The exposed
 * bytes are taken from the request's start, where an append begins. @return 0 or -EIO. */
static int restore_zeroed(const struct file_write *write, bool appends)
{
    const struct page_bytes *bytes = &write->bytes;
    struct twin_exposure exposed =
        twins_exposed(fs_of(write->req)->twins, bytes);
    struct byte_range range = exposed.range;
    char *data = (char *)(uintptr_t)bytes->data;
    size_t size = range.end - range.begin;

    if (range.begin >= range.end ||
        memchr(data + (range.begin - bytes->offset), 0, size) == NULL)
        return 0;
    worker_busy();
    if (write_source_restore(&(struct write_part){
            fuse_req_ctx(write->req)->pid, bytes->ino, bytes->offset,
            range.end - bytes->offset, appends, data}) ||
        !array_is_zero(data + (range.begin - bytes->offset), size))
        return 0;
    return check_zeros(fs_of(write->req), bytes->ino, &exposed);
}

static void reply_written(const struct file_write *write)
{
    struct fuse_fs *fs = fs_of(write->req);

    pages_answered(fs, write->bytes.ino,
                   fuse_reply_write(write->req, write->bytes.size));
}

static void answer_dropped(void *ctx, int rc)
{
    struct file_write *write = ctx;
    struct requests *requests = &fs_of(write->req)->requests;

    reply_written(write);
    requests_end(requests, write->deferred);
}

/* Not every kernel drops the pages that a write past them has made stale. */
static void park_write(struct file_write *write)
{
    write->deferred = requests_defer(&fs_of(write->req)->requests);
    parked_drop(fs_of(write->req), write->bytes.ino, write->stale,
                (struct sequel){answer_dropped, write, NULL, sizeof(*write)});
}

/* Drop pages of a cached write. Linux may keep the page locked in which the write ends,
 * or a larger folio around that page. */
static void drop_written(struct fuse_fs *fs, const struct file_write *write)
{
    const struct page_bytes *bytes = &write->bytes;
    struct byte_range range = write->stale;
    uint64_t end = bytes->offset + bytes->size;
    uint64_t edge = least(end - end % (uint64_t)getpagesize(), range.end);

    if (range.begin < edge)
        parked_drop_written(fs, bytes->ino,
                            (struct byte_range){range.begin, edge},
                            write->io.ticket);
    if (edge < range.end)
        parked_drop_written(
            fs, bytes->ino,
            (struct byte_range){greatest(range.begin, edge), range.end},
            write->io.ticket);
}

/* Drop the pages that get no twins, which are unlocked and mapped by nobody. */
static void drop_passing(struct file_write *write)
{
    if (write->io.passing.end == 0 || write->has_dropped)
        return;
    write->has_dropped = true;
    worker_busy();
    notify_drop(fs_of(write->req)->fuse, write->bytes.ino, write->io.passing);
}

static thread_local struct file_write *sent_write;

static void drop_sent(void)
{
    worker_busy();
    drop_passing(sent_write);
}

/* Write, and drop the pages while the server works. */
static int write_dropping(struct file_write *write, struct capstan_file *file)
{
    const struct page_bytes *bytes = &write->bytes;
    size_t done;
    int rc;

    sent_write = write;
    capstan_session_on_request(worker_self()->session, drop_sent);
    rc = capstan_file_write(file, bytes->offset, bytes->data, bytes->size,
                            &done);
    capstan_session_on_request(worker_self()->session, worker_busy);
    sent_write = NULL;
    return rc;
}

static struct byte_range end_twins(struct file_write *write, bool is_done)
{
    drop_passing(write);
    return twins_end_write(fs_of(write->req)->twins, &write->io, &write->bytes,
                           is_done);
}

/* Find the pages that a write has made stale. */
static void end_write(struct fuse_fs *fs, struct file_write *write)
{
    const struct page_bytes *bytes = &write->bytes;
    uint64_t first = bytes->offset - bytes->offset % (uint64_t)getpagesize();
    uint64_t padded = pages_impose(write->req, bytes->ino, ON_WRITTEN,
                                   bytes->offset + bytes->size)
                          .from;

    write->is_ended = true;
    write->padded = padded < first ? padded : FILE_END;
    write->stale = end_twins(write, true);
    if (write->io.file != NULL)
        return;
    if (!write->io.is_cached && pages_view(fs, bytes->ino).is_mutable)
        write->stale = (struct byte_range){least(padded, first), FILE_END};
    else
        pages_spoil(fs, bytes->ino);
    if (!write->io.is_cached)
        write->padded = FILE_END;
}

/* Answer a write that has succeeded, once no page is stale. */
static bool answer_write(void *ctx, bool is_early)
{
    struct file_write *write = ctx;
    struct fuse_fs *fs = fs_of(write->req);
    bool waits;

    if (!write->is_ended)
        end_write(fs, write);
    waits = write->stale.end != 0 && write->io.is_cached;
    if (is_early && (waits || write->padded != FILE_END))
        return false;
    if (write->padded != FILE_END)
        parked_drop_page(fs, write->bytes.ino, write->padded);
    if (waits)
        drop_written(fs, write);
    if (!waits && write->stale.end != 0)
        park_write(write);
    else
        reply_written(write);
    return true;
}

static enum twins_write way_of(const struct fuse_fs *fs,
                               const struct fuse_file_info *info)
{
    if (info->lock_owner != 0)
        return TWINS_DIRECT;
    if (info->flags & O_APPEND)
        return TWINS_APPENDED;
    return fs->writes_unlock_pages ? TWINS_PASSING : TWINS_CACHED;
}

/* Linux ends a cached request with its first page, if it lacks the rest of that page. */
static bool may_be_cut(const struct file_write *write)
{
    size_t page = (size_t)getpagesize();

    return write->io.is_cached && write->bytes.size < page &&
           (write->bytes.offset + write->bytes.size) % page == 0;
}

static int append_part(const struct file_write *write,
                       struct capstan_file *file, struct append_hold **hold_out)
{
    const struct page_bytes *bytes = &write->bytes;
    const struct append_part part = {{fuse_req_ctx(write->req)->pid, bytes->ino,
                                      bytes->offset, bytes->size, true,
                                      (char *)(uintptr_t)bytes->data},
                                     requests_unique(worker_self()->slot),
                                     may_be_cut(write)};

    return append_write(&fs_of(write->req)->appends, file, &part, hold_out);
}

/* The kernel syncs only after writes through the page cache. O_SYNC includes the
 * bit of O_DSYNC, and RWF_DSYNC sets it. */
static bool must_sync(const struct open_file *file,
                      const struct fuse_file_info *info)
{
    return (info->flags & O_DSYNC) &&
           (!file->pages.is_cached || (info->flags & O_DIRECT));
}

/* No close follows the write of a mapped page, to tell of its error. So it is never
 * buffered. */
static void write_back(fuse_req_t req, struct open_file *open_file,
                       const struct page_bytes *bytes)
{
    struct fuse_fs *fs = fs_of(req);
    uint64_t end = bytes->offset + bytes->size;
    struct capstan_file *file;
    int rc =
        bytes->size <= WORKER_IO_MAX ? file_usable(open_file, &file) : -EINVAL;

    if (rc == 0) {
        begin_write(req, open_file);
        rc = twins_write_back(fs->twins, bytes, file, worker_self()->buffer);
    }
    fs_changed(fs);
    if (rc < 0) {
        write_gap_note(&open_file->gap, bytes->offset, end, rc);
        log_error("inode %#llx: %zu mapped bytes at %llu were not written: %s",
                  (unsigned long long)bytes->ino, bytes->size,
                  (unsigned long long)bytes->offset,
                  strerror(capstan_errno(rc)));
        fs_reply(req, rc);
    } else {
        fuse_reply_write(req, bytes->size);
    }
    if (rc !=
        0) /* the pages show what the servers lack, or the other way round */
        parked_drop(fs, bytes->ino,
                    (struct byte_range){rc < 0 ? bytes->offset : end - 1, end},
                    (struct sequel){0});
}

static void op_write(fuse_req_t req, fuse_ino_t ino, const char *data,
                     size_t size, off_t offset, struct fuse_file_info *info)
{
    struct open_file *open_file = opens_of(req, info);
    struct file_write write = {req, open_file,
                               .bytes = {ino, (uint64_t)offset, size, data}};
    uint64_t end = write.bytes.offset + size;
    bool is_cached = info->lock_owner == 0;
    struct fuse_fs *fs = fs_of(req);
    struct append_hold *hold = NULL;
    struct capstan_file *file;
    int rc;

    fs_changed(fs);
    open_file->writer = info->lock_owner;
    if (info->writepage) {
        write_back(req, open_file, &write.bytes);
        return;
    }
    rc = file_usable(open_file, &file);
    if (rc == 0)
        rc = behind_error(open_file);
    if (rc == 0 && is_cached && size >= (size_t)getpagesize())
        pages_fill(req, open_file, 0);
    if (rc == 0 && is_cached)
        rc = restore_zeroed(&write, (info->flags & O_APPEND) != 0);
    twins_begin_write(fs->twins, &write.bytes, way_of(fs, info), &write.io);
    if (rc == 0 && may_wait(fs, open_file, info)) {
        drop_passing(&write);
        set_id_drop(req, open_file);
        opens_pass_first(open_file);
        open_file->is_dirty = true;
        write_gap_note(&open_file->gap, write.bytes.offset, end, 0);
        if (behind_write(req, open_file, &write.bytes, answer_write, &write))
            return;
    }
    if (rc == 0 && claim_first(open_file, &write.bytes, info)) {
        rc = write_first(req, open_file, file, &write.bytes);
    } else if (rc == 0) {
        begin_write(req, open_file);
        rc = info->flags & O_APPEND ? append_part(&write, file, &hold)
                                    : write_dropping(&write, file);
    }
    if (rc == 0 && must_sync(open_file, info))
        rc = file_sync(req, open_file);
    fs_changed(fs); /* a lookup meanwhile may have missed the write */
    write_gap_note(&open_file->gap, write.bytes.offset, end, rc);
    if (rc == -EDQUOT)
        behind_note_quota(fs->behind, fs_writer(req).uid);
    if (rc != 0) {
        end_twins(&write, false);
        pages_spoil(fs, ino);
        fs_reply(req, rc);
    } else {
        answer_write(&write, false);
    }
    append_hold(&fs->appends, hold);
}

/* Prepare the answer to a copy or allocation that ends at `end`. */
static void note_growth(fuse_req_t req, uint64_t ino, uint64_t end)
{
    uint64_t padded = pages_impose(req, ino, ON_WRITTEN, end).from;

    if (padded != FILE_END && pages_view(fs_of(req), ino).is_mutable)
        parked_drop_page(fs_of(req), ino, padded);
    else if (padded != FILE_END)
        pages_spoil(fs_of(req), ino);
}

/* Copies through the thread's buffer, up to the source's end or a signal. */
static int copy_range(fuse_req_t req, struct capstan_file *from,
                      uint64_t from_at, struct capstan_file *to, uint64_t to_at,
                      size_t length, size_t *done)
{
    void *buffer = worker_self()->buffer;
    size_t part, got = 0, put = 0;
    int rc;

    capstan_session_set_resident_only(worker_self()->session, true);
    do {
        part = length - *done < WORKER_IO_MAX ? length - *done : WORKER_IO_MAX;
        rc = capstan_file_read(from, from_at + *done, buffer, part, &got);
        if (rc == 0 && got > 0)
            rc = capstan_file_write(to, to_at + *done, buffer, got, &put);
        if (rc == 0)
            *done += got;
    } while (rc == 0 && got == part && *done < length &&
             !fuse_req_interrupted(req));
    return rc;
}

/* After EOPNOTSUPP the kernel copies by itself, from the page cache. That is right
 * for a sealed source, and so for an absent one. It also spares the target's mappings:
 * after a copy here, Linux discards the first and last page with their stores. */
static void op_copy_file_range(fuse_req_t req, fuse_ino_t from_ino,
                               off_t from_at, struct fuse_file_info *from_info,
                               fuse_ino_t to_ino, off_t to_at,
                               struct fuse_file_info *to_info, size_t length,
                               int flags)
{
    struct open_file *source = opens_of(req, from_info),
                     *target = opens_of(req, to_info);
    struct capstan_file *from = NULL, *to = NULL;
    struct fuse_fs *fs = fs_of(req);
    size_t done = 0;
    int rc =
        source->pages.is_sealed || twins_may_be_dirty(fs_of(req)->twins, to_ino)
            ? -EOPNOTSUPP
            : file_usable(source, &from);

    fs_changed(fs_of(req));
    if (rc == 0)
        rc = file_usable(target, &to);
    if (rc == 0) {
        behind_drain(fs_of(req)->behind, from_ino);
        begin_write(req, target);
        rc = copy_range(req, from, (uint64_t)from_at, to, (uint64_t)to_at,
                        length, &done);
        fs_changed(fs_of(req));
    }
    if (done > 0) {
        pages_spoil(fs, to_ino);
        rc = target->is_sync ? file_sync(req, target) : 0;
    }
    if (rc != -ENODATA && rc != -EOPNOTSUPP)
        write_gap_note(&target->gap, (uint64_t)to_at,
                       (uint64_t)to_at + done + (rc != 0), rc);
    if (rc != 0) {
        fs_reply(req, rc == -ENODATA ? -EOPNOTSUPP : rc);
        return;
    }
    note_growth(req, to_ino, done > 0 ? (uint64_t)to_at + done : 0);
    pages_answered(fs, to_ino, fuse_reply_write(req, done));
}

/* A fallocate(2) that waits for the kernel to take the size. */
struct allocation {
    fuse_req_t req;
    uint64_t ino, end;
};

static void answer_allocated(void *ctx, int rc)
{
    struct allocation allocation = *(const struct allocation *)ctx;
    struct fuse_fs *fs = fs_of(allocation.req);

    if (rc != 0 && rc != REFRESH_TOO_LARGE) {
        fs_reply(allocation.req, rc);
        return;
    }
    pages_impose(allocation.req, allocation.ino, ON_WRITTEN, allocation.end);
    pages_answered(fs, allocation.ino, fuse_reply_err(allocation.req, 0));
}

/* If Linux raises the size itself, it zeroes the old last page behind the old size (since
 * commit 34b5c4a6e4fb). So a file with twins gets a round, which drops no page in vain. */
static void reply_allocated(fuse_req_t req, uint64_t ino, uint64_t end)
{
    struct fuse_fs *fs = fs_of(req);
    struct allocation allocation = {req, ino, end};

    if (!twins_keep_pages(fs->twins, ino, NULL)) {
        note_growth(req, ino, end);
        pages_answered(fs, ino, fuse_reply_err(req, 0));
    } else {
        refresh_then(fs, &(struct file_state){ino, .size = end}, ON_STAT,
                     (struct sequel){answer_allocated, &allocation, req,
                                     sizeof(allocation)});
    }
}

/* The kernel has looked at offset and length, and whether it may be written. */
static void op_fallocate(fuse_req_t req, fuse_ino_t ino, int mode, off_t offset,
                         off_t length, struct fuse_file_info *info)
{
    unsigned flags = mode != 0 ? CAPSTAN_ALLOCATE_KEEP_SIZE : 0;
    struct open_file *open_file = opens_of(req, info);
    struct capstan_file *file;
    int rc = (mode & ~FALLOC_FL_KEEP_SIZE) != 0 ? -EOPNOTSUPP
                                                : file_usable(open_file, &file);

    fs_changed(fs_of(req));
    if (rc == 0) {
        begin_write(req, open_file);
        rc = capstan_file_allocate(file, (uint64_t)offset, (uint64_t)length,
                                   flags);
        fs_changed(fs_of(req));
    }
    if (rc == -ENOSPC && mode == 0)
        write_gap_note(&open_file->gap, (uint64_t)offset, (uint64_t)offset + 1,
                       rc);
    if (rc == 0 && mode == 0)
        reply_allocated(req, ino, (uint64_t)(offset + length));
    else
        fs_reply(req, rc);
}

void fs_write_ops(struct fuse_lowlevel_ops *ops)
{
    ops->write = op_write;
    ops->fallocate = op_fallocate;
    ops->copy_file_range = op_copy_file_range;
}
