/* SPDX-License-Identifier: BSD-3-Clause */
/* Opening and reading many files at once, for the loader (base/multifile.h). */
#include "adio/ad_capstan/priv.h"

#include "base/mem.h"

#include <capstan/error.h>
#include <capstan/gather.h>
#include <capstan/scan.h>

#include <errno.h>
#include <stdio.h>

/* Open the files in one call of the library; the driver's lock is held. */
static int open_many(const char *cluster_file,
                     struct multifile_file *const *files, size_t count,
                     struct adc_opened *const *opened, size_t *failed_out,
                     struct adio_error *error)
{
    struct capstan_file *handles[MULTIFILE_OPEN_MAX];
    const char *paths[MULTIFILE_OPEN_MAX] = {NULL};
    struct capstan_session *session;
    int rc = adc_session_need(files[0]->path, cluster_file, &session, error);

    if (rc != 0)
        return rc;
    for (size_t i = 0; i < count; i++)
        paths[i] = files[i]->path;
    rc = capstan_file_open_many(session, paths, count, handles, failed_out);
    if (rc != 0)
        return adc_fail_in(session, paths[*failed_out], rc, error);
    for (size_t i = 0; i < count; i++) {
        *opened[i] = (struct adc_opened){
            .file = handles[i], .session = session, .forks = adc_forks()};
        files[i]->driver_data = opened[i];
    }
    return 0;
}

int adc_open_many(const char *cluster_file, struct multifile_file *const *files,
                  size_t count, size_t *failed_out, struct adio_error *error)
{
    struct adc_opened *opened[MULTIFILE_OPEN_MAX] = {NULL};
    size_t made = 0;
    int rc = -ENOMEM;

    while (made < count &&
           (opened[made] = mem_calloc(1, sizeof(struct adc_opened))) != NULL)
        made++;
    if (made == count) {
        adc_enter();
        rc = open_many(cluster_file, files, count, opened, failed_out, error);
        adc_leave();
    } else {
        adio_error_set(error, rc, "%s: open", files[0]->path);
    }
    while (rc != 0 && made > 0)
        free(opened[--made]);
    return rc;
}

int adc_scan(const char *path, multifile_entry_fn *each, void *ctx)
{
    struct adio_error ignored = {};
    struct capstan_session *session;
    int rc;

    adc_enter();
    rc = adc_session_need(path, "", &session, &ignored);
    if (rc == 0)
        rc = capstan_dir_scan(session, path, each, ctx);
    adc_leave();
    return rc == 0 ? 0 : -capstan_errno(rc);
}

uint16_t adc_source_of(const struct multifile_piece *piece)
{
    const struct adc_opened *opened = piece->file->driver_data;
    unsigned target;

    adc_enter();
    target = capstan_file_target(opened->file, piece->offset);
    adc_leave();
    return (uint16_t)target;
}

struct adio_gather {
    struct capstan_session *session;
    struct capstan_gather *gather;
    struct multifile_piece *given;
    const bool *is_taken;
    size_t ngiven;
    struct capstan_piece_sum *sums; /* behind the pieces */
    struct capstan_piece pieces[];
};

static void fail_gather(const struct adio_gather *gather, int code,
                        struct adio_error *error)
{
    error->code = code;
    snprintf(error->text, sizeof(error->text), "%s",
             capstan_session_error(gather->session));
}

int adc_igather(struct multifile_piece *pieces, size_t count, bool *is_taken,
                struct adio_gather **gather_out, struct adio_error *error)
{
    struct adio_gather *gather =
        mem_calloc(1, sizeof(*gather) + count * (sizeof(*gather->pieces) +
                                                 sizeof(*gather->sums)));
    size_t taken = 0;
    int rc;

    if (gather == NULL)
        return adio_error_set(error, -ENOMEM, "a list of %zu pieces", count);
    *gather = (struct adio_gather){
        .given = pieces, .is_taken = is_taken, .ngiven = count};
    gather->sums = (struct capstan_piece_sum *)(gather->pieces + count);
    for (size_t i = 0; i < count; i++) {
        const struct adc_opened *opened = pieces[i].file->driver_data;

        if (pieces[i].file->driver->igather != adc_igather ||
            (taken > 0 && opened->session != gather->session))
            continue;
        gather->session = opened->session;
        gather->sums[taken] = (struct capstan_piece_sum){
            .length = pieces[i].summed, .crc32c = pieces[i].crc32c};
        gather->pieces[taken++] =
            (struct capstan_piece){opened->file, pieces[i].offset,
                                   pieces[i].length, pieces[i].memory, 0};
        is_taken[i] = true;
    }
    adc_enter();
    rc = capstan_gather_start_summed(gather->session, gather->pieces,
                                     gather->sums, taken, &gather->gather);
    if (rc != 0)
        fail_gather(gather, rc, error);
    adc_leave();
    if (rc != 0) {
        free(gather);
        return rc;
    }
    capstan_background_wake(adc_background_thread());
    *gather_out = gather;
    return 0;
}

void adc_test_gather(struct adio_gather **gather_p, struct adio_error *error)
{
    struct adio_gather *gather = *gather_p;
    bool is_done;
    int rc;

    adc_enter();
    rc = capstan_gather_test(&gather->gather, &is_done);
    if (rc != 0)
        fail_gather(gather, rc, error);
    adc_leave();
    if (!is_done && rc == 0)
        return;
    for (size_t i = 0, taken = 0; i < gather->ngiven; i++) {
        if (!gather->is_taken[i])
            continue;
        gather->given[i].done = gather->pieces[taken].done;
        gather->given[i].has_matched = gather->sums[taken++].has_matched;
    }
    free(gather);
    *gather_p = NULL;
}
