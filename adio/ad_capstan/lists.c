/* SPDX-License-Identifier: BSD-3-Clause */
/* Nonblocking reads and writes: passes run lists to the library unchanged. */
#include "adio/ad_capstan/priv.h"

#include "base/mem.h"

#include <errno.h>

struct adio_io {
    struct capstan_request *request;
    struct adc_ticket ticket;
};

/* Convert runs to the library's form. @return an array to free(), or NULL. */
static struct capstan_run *convert(const struct run *runs, size_t nruns)
{
    struct capstan_run *out = mem_calloc(nruns > 0 ? nruns : 1, sizeof(*out));
    size_t i;

    for (i = 0; out != NULL && i < nruns; i++) {
        out[i].offset = runs[i].offset;
        out[i].length = runs[i].length;
        out[i].stride = runs[i].stride;
        out[i].count = runs[i].count;
        out[i].memory = (void *)(uintptr_t)runs[i].mem;
        out[i].mem_stride = runs[i].mem_stride;
    }
    return out;
}

typedef int start_fn(struct capstan_file *file, const struct capstan_run *runs,
                     size_t nruns, struct capstan_request **request_out);

static int start(struct adio_file *file, const struct run *runs, size_t nruns,
                 start_fn *start_list, struct adio_io **io_out,
                 struct adio_error *error)
{
    struct adio_io *io = mem_calloc(1, sizeof(*io));
    struct capstan_run *list = convert(runs, nruns);
    int rc = -ENOMEM;

    if (io == NULL || list == NULL) {
        adio_error_set(error, rc, "%s: list of %zu runs", file->path, nruns);
    } else {
        adc_enter();
        io->ticket = adc_plug_join();
        rc = start_list(adc_file(file), list, nruns, &io->request);
        if (rc != 0)
            adc_plug_leave();
        adc_leave_with(file, rc, error);
    }
    free(list);
    if (rc == 0)
        *io_out = io;
    else
        free(io);
    return rc;
}

int adc_ireadlist(struct adio_file *file, const struct run *runs, size_t nruns,
                  struct adio_io **io_out, struct adio_error *error)
{
    return start(file, runs, nruns, capstan_file_readv_start, io_out, error);
}

int adc_iwritelist(struct adio_file *file, const struct run *runs, size_t nruns,
                   struct adio_io **io_out, struct adio_error *error)
{
    return start(file, runs, nruns, capstan_file_writev_start, io_out, error);
}

int adc_test(struct adio_file *file, struct adio_io **io_p, bool *done_out,
             uint64_t *bytes_out, struct adio_error *error)
{
    struct adio_io *io = *io_p;
    uint64_t bytes = 0;
    int rc = 0;

    *done_out = false;
    adc_enter();
    if (!adc_plug_holds(&io->ticket))
        rc = capstan_request_test(&io->request, done_out, &bytes);
    if (rc != 0)
        adc_fail(file, rc, error);
    if (*done_out || rc != 0)
        adc_plug_leave();
    adc_leave();
    if (!*done_out && rc == 0)
        return 0;
    *done_out = true;
    *bytes_out = bytes;
    *io_p = NULL;
    free(io);
    return rc;
}

void adc_idle(struct adio_file *file)
{
    adc_enter();
    capstan_session_wait(adc_session(file), ADC_IDLE_US);
    adc_leave();
}
