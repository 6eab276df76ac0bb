/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Marks Capstan's blocking calls of MPI, so that they wait by the rule of
 * base/spin.h. Open MPI would poll or yield there, whoever else needs the CPU.
 * Its progress hook, face_progress(), waits instead.
 *
 * Units    none.
 * Threads  any; each has its own mark.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_MPI_WAIT_H
#define CAPSTAN_ADIO_MPI_WAIT_H

/** Make a call that blocks in MPI. The value is the call's, an int. */
#define ADIO_WAIT(call) (adio_wait_begin(), adio_wait_end(call))

void adio_wait_begin(void);
int adio_wait_end(int code);

/** True if this thread is within ADIO_WAIT(). */
bool adio_is_waiting(void);

#endif
