/* SPDX-License-Identifier: BSD-3-Clause */
/* Byte-range locks and shared file pointers, both kept at a file's home. */
#include "adio/ad_capstan/priv.h"

#include "base/clock.h"

#include <time.h>

#define LOCK_NAP_NS 300000 /* between two looks at a lock that others hold */

/*
 * Test a lock once, and nap if it is not granted. The nap frees the session,
 * since the holder may be another file of this process, and the CPU, which the
 * holder may need.
 */
static int lock_step(struct adio_file *file, struct capstan_lock *lock,
                     bool *is_held_out, struct adio_error *error)
{
    const struct timespec nap = {0, LOCK_NAP_NS};
    int rc;

    adc_enter();
    rc = capstan_lock_test(lock, is_held_out);
    if (rc != 0)
        adc_fail(file, rc, error);
    else if (!*is_held_out)
        capstan_session_wait(adc_session(file), ADC_IDLE_US);
    adc_leave();
    if (rc == 0 && !*is_held_out)
        nanosleep(&nap, NULL);
    return rc;
}

int adc_unlock(struct adio_file *file, struct adio_lock *lock,
               struct adio_error *error)
{
    struct capstan_lock *held = lock->handle;

    lock->handle = NULL;
    adc_enter();
    return adc_leave_with(file, capstan_lock_end(&held), error);
}

int adc_lock(struct adio_file *file, struct adio_lock *lock,
             struct adio_error *error)
{
    struct adio_error ignored;
    struct capstan_lock *wanted;
    bool is_held = false;
    int rc;

    rc = adc_enter_file(file, lock->is_shared ? COLL_READ : COLL_WRITE, error);
    if (rc != 0)
        return rc;
    rc = capstan_file_lock_start(adc_file(file), lock->offset, lock->length,
                                 lock->is_shared, &wanted);
    if (adc_leave_with(file, rc, error) != 0)
        return rc;
    lock->handle = wanted;
    while (rc == 0 && !is_held)
        rc = lock_step(file, wanted, &is_held, error);
    if (rc != 0)
        adc_unlock(file, lock, &ignored);
    return rc;
}

static struct capstan_pointer pointer_of(const struct adio_file *file)
{
    const struct adio_pointer *pointer = &file->pointer;

    return (struct capstan_pointer){
        .handle = pointer->handle,
        .generation = pointer->generation,
        .start = pointer->start,
        .age_ns = clock_now(clock_real()) - pointer->opened_ns,
    };
}

int adc_pointer_step(struct adio_file *file, bool is_set, int64_t value,
                     int64_t *before_out, struct adio_error *error)
{
    struct capstan_pointer pointer = pointer_of(file);
    int rc = adc_enter_file(file, COLL_READ, error);

    if (rc != 0)
        return rc;
    if (is_set)
        rc = capstan_file_pointer_set(adc_file(file), &pointer, value,
                                      before_out);
    else
        rc = capstan_file_pointer_add(adc_file(file), &pointer, value,
                                      before_out);
    return adc_leave_with(file, rc, error);
}

void adc_pointer_drop(struct adio_file *file)
{
    struct capstan_pointer pointer = pointer_of(file);

    if (adc_is_inherited(file))
        return;
    adc_enter();
    capstan_file_pointer_drop(adc_file(file), &pointer);
    adc_leave();
}
