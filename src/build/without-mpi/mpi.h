/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The handles that capstan/loader.h names, for a build without MPI. It is not
 * installed. libcapstan_samples uses none of them (src/loader/module.am).
 */
#ifndef CAPSTAN_WITHOUT_MPI_H
#define CAPSTAN_WITHOUT_MPI_H

typedef void *MPI_Comm;
typedef void *MPI_Info;

#define MPI_INFO_NULL ((MPI_Info)0)

#endif
