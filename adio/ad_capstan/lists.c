/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Reads and writes: passes run lists to the library unchanged, as a request if
 * the caller waits for it, and else as a transfer in the background.
 */
#include "adio/ad_capstan/priv.h"

#include "base/mem.h"
#include "base/number.h"
#include "base/spin.h"

#include <errno.h>
#include <string.h>

struct adio_io {
    struct capstan_transfer transfer; /* first; `done` is NULL for a request */
    struct capstan_request *request;
    struct adc_opened *opened;
    adio_ended_fn *ended;
    void *ctx;
    bool is_over; /* atomic; then the next three are set */
    int rc;
    uint64_t bytes;
    char *text; /* of a failure; NULL without memory */
    struct capstan_run runs[];
};

/* Make an io with the runs in the library's form. @return NULL without memory. */
static struct adio_io *io_create(struct adio_file *file, const struct run *runs,
                                 size_t nruns, struct adio_error *error)
{
    struct adio_io *io = mem_calloc(1, sizeof(*io) + nruns * sizeof(*io->runs));

    if (io == NULL) {
        adio_error_set(error, -ENOMEM, "%s: list of %zu runs", file->path,
                       nruns);
        return NULL;
    }
    for (size_t i = 0; i < nruns; i++)
        io->runs[i] = (struct capstan_run){
            .offset = runs[i].offset,
            .length = runs[i].length,
            .stride = runs[i].stride,
            .count = runs[i].count,
            .memory = (void *)(uintptr_t)runs[i].mem,
            .mem_stride = runs[i].mem_stride,
        };
    return io;
}

static int start(struct adio_file *file, const struct run *runs, size_t nruns,
                 enum coll_verb verb, struct adio_io **io_out,
                 struct adio_error *error)
{
    struct adio_io *io = io_create(file, runs, nruns, error);
    int rc;

    if (io == NULL)
        return -ENOMEM;
    rc = adc_enter_file(file, verb, error);
    if (rc == 0) {
        rc = (verb == COLL_READ ? capstan_file_readv_start
                                : capstan_file_writev_start)(
            adc_file(file), io->runs, nruns, &io->request);
        adc_leave_with(file, rc, error);
    }
    if (rc == 0)
        *io_out = io;
    else
        free(io);
    return rc;
}

int adc_ireadlist(struct adio_file *file, const struct run *runs, size_t nruns,
                  struct adio_io **io_out, struct adio_error *error)
{
    return start(file, runs, nruns, COLL_READ, io_out, error);
}

int adc_iwritelist(struct adio_file *file, const struct run *runs, size_t nruns,
                   struct adio_io **io_out, struct adio_error *error)
{
    return start(file, runs, nruns, COLL_WRITE, io_out, error);
}

static void on_done(struct capstan_transfer *transfer, int rc, uint64_t bytes,
                    const char *text)
{
    struct adio_io *io = (struct adio_io *)transfer;
    struct adc_opened *opened = io->opened;
    adio_ended_fn *ended = io->ended;
    void *ctx = io->ctx;

    io->rc = rc;
    io->bytes = rc == 0 ? bytes : 0;
    io->text = rc == 0 ? NULL : strdup(text);
    __atomic_store_n(&io->is_over, true, __ATOMIC_RELEASE);
    if (ended != NULL)
        ended(ctx);
    /* A close takes the lock, which our caller holds: so the file is still there. */
    __atomic_sub_fetch(&opened->nsubmitted, 1, __ATOMIC_RELEASE);
}

int adc_submit(struct adio_file *file, enum coll_verb verb,
               const struct run *runs, size_t nruns, adio_ended_fn *ended,
               void *ctx, struct adio_io **io_out, struct adio_error *error)
{
    struct adio_io *io;

    if (adc_is_inherited(file) || adc_is_deferred(file)) {
        if (adc_enter_file(file, verb, error) != 0)
            return error->code;
        adc_leave();
    }
    io = io_create(file, runs, nruns, error);
    if (io == NULL)
        return -ENOMEM;
    io->transfer = (struct capstan_transfer){.file = adc_file(file),
                                             .runs = io->runs,
                                             .nruns = nruns,
                                             .is_write = verb == COLL_WRITE,
                                             .done = on_done};
    io->opened = file->driver_data;
    io->ended = ended;
    io->ctx = ctx;
    *io_out = io;
    __atomic_add_fetch(&io->opened->nsubmitted, 1, __ATOMIC_RELAXED);
    capstan_background_submit(adc_background_thread(), &io->transfer);
    return 0;
}

void adc_drain(struct adio_file *file)
{
    const struct adc_opened *opened = file->driver_data;

    while (__atomic_load_n(&opened->nsubmitted, __ATOMIC_ACQUIRE) > 0 &&
           !adc_is_inherited(file))
        adc_idle(file);
}

/* @return true if the transfer is over; then its error is set, if it has one. */
static bool test_transfer(struct adio_file *file, struct adio_io *io,
                          struct adio_error *error)
{
    if (!__atomic_load_n(&io->is_over, __ATOMIC_ACQUIRE))
        adc_progress();
    if (!__atomic_load_n(&io->is_over, __ATOMIC_ACQUIRE))
        return false;
    if (io->text != NULL)
        adc_fail_with(io->text, file->path, io->rc, error);
    else if (io->rc != 0)
        adio_error_set(error, io->rc, "capstan:%s", file->path);
    return true;
}

/* @return as test_transfer(). */
static bool test_request(struct adio_file *file, struct adio_io *io,
                         struct adio_error *error)
{
    bool is_done;

    adc_enter();
    io->rc = capstan_request_test(&io->request, &is_done, &io->bytes);
    return adc_leave_with(file, io->rc, error) != 0 || is_done;
}

int adc_test(struct adio_file *file, struct adio_io **io_p, bool *done_out,
             uint64_t *bytes_out, struct adio_error *error)
{
    struct adio_io *io = *io_p;
    int rc;

    *done_out = io->transfer.done != NULL ? test_transfer(file, io, error)
                                          : test_request(file, io, error);
    if (!*done_out)
        return 0;
    rc = io->rc;
    *bytes_out = io->bytes;
    *io_p = NULL;
    free(io->text);
    free(io);
    return rc;
}

/* Other threads cannot use the sessions meanwhile, so then it is short. The lock is
 * not fair: a thread that took it again at once would starve them. */
void adc_sleep(struct adio_file *file, uint32_t most_us)
{
    uint64_t us = adc_is_alone() ? least(most_us, ADC_SLEEP_US) : 0;

    if (adc_is_deferred(file) || adc_is_wanted()) {
        spin_relax();
        return;
    }
    adc_enter();
    capstan_session_wait(adc_session(file),
                         (uint32_t)greatest(us, ADC_IDLE_US));
    adc_leave();
}

void adc_idle(struct adio_file *file)
{
    adc_sleep(file, ADC_IDLE_US);
}
