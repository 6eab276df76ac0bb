/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The component: its registration with Open MPI, and the choice of files that
 * it serves.
 *
 * Open MPI opens every io component, asks each for each file, and takes the
 * one of the highest priority. We answer for paths that drivers.c knows and
 * return NULL for the rest, so that other files stay with ROMIO or OMPIO. The
 * answer depends on the path and on MCA parameters only, so all ranks give the
 * same one.
 *
 * Possible failure modes are: an Open MPI of another major version loads us. Its
 * structs are not those that we know, so we register nothing and it drops us. A
 * file that cannot be opened fails in file_open.c, after the selection.
 */
#include "component.h"

#include "base/env.h"
#include "base/log.h"
#include "mpiio/datarep.h"

#include <dlfcn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* NULL under another version of Open MPI, which may keep this library loaded. */
FACE_EXPORT const struct multifile_ops *mca_io_capstan_component_multifile_5;

static int priority;
static char *cluster; /* file; "": the usual places */

static void register_one(const char *name, const char *prose,
                         mca_base_var_type_t type, void *value)
{
    mca_base_component_var_register(&mca_io_capstan_component.io_version, name,
                                    prose, type, NULL, 0, 0, OPAL_INFO_LVL_9,
                                    MCA_BASE_VAR_SCOPE_READONLY, value);
}

/*
 * True if this Open MPI has our major version. Warns once if not, unless
 * libcapstan_mpi serves this process.
 */
static bool is_our_version(void)
{
    static bool has_said;
    char text[MPI_MAX_LIBRARY_VERSION_STRING] = "";
    int length, major = 0;

    PMPI_Get_library_version(text, &length);
    if (sscanf(text, "Open MPI v%d", &major) != 1 || major == COMPAT_MAJOR)
        return true;
    if (!has_said && env_is_speaker() &&
        dlsym(RTLD_DEFAULT, MULTIFILE_FINDER) == NULL)
        log_warn("mca_io_capstan is for Open MPI %d and is not used with %d: "
                 "for Capstan run `eval \"$(capstan env --mpi MPIRUN)\"'",
                 COMPAT_MAJOR, major);
    has_said = true;
    return false;
}

static int register_parameters(void)
{
    if (!is_our_version())
        return OMPI_ERR_NOT_AVAILABLE;
    mca_io_capstan_component_multifile_5 = &face_multifile;
    face_process.shell = &component_shell;
    face_process.verbose = 0;
    face_process.posix_prefix = "";
    priority = 100;
    cluster = "";
    register_one("priority", "Priority for the paths that we serve",
                 MCA_BASE_VAR_TYPE_INT, &priority);
    register_one("verbose", "1: say which files we take", MCA_BASE_VAR_TYPE_INT,
                 &face_process.verbose);
    register_one(
        "posix_prefix",
        "Serve paths of the local file system that start so; \"*\": all "
        "of them; empty: none",
        MCA_BASE_VAR_TYPE_STRING, &face_process.posix_prefix);
    register_one("cluster",
                 "Cluster file, where CAPSTAN_CLUSTER is not set: mpirun hands "
                 "this on to other hosts",
                 MCA_BASE_VAR_TYPE_STRING, &cluster);
    if (cluster != NULL && *cluster != '\0')
        setenv("CAPSTAN_CLUSTER", cluster, 0);
    component_pvars_register();
    return OMPI_SUCCESS;
}

static int close_component(void)
{
    component_shell_fini();
    face_fini();
    return OMPI_SUCCESS;
}

static int init_query(bool has_progress_threads, bool has_threads)
{
    return OMPI_SUCCESS;
}

static const compat_module *file_query(ompi_file_t *fh,
                                       struct mca_io_base_file_t **data_out,
                                       int *priority_out)
{
    bool is_ours = face_takes(fh->f_filename);

    *data_out = NULL;
    *priority_out = is_ours ? priority : -1;
    return is_ours ? &component_module : NULL;
}

static int file_unquery(ompi_file_t *fh, struct mca_io_base_file_t *data)
{
    return OMPI_SUCCESS;
}

static int register_datarep(const char *name,
                            MPI_Datarep_conversion_function *read_fn,
                            MPI_Datarep_conversion_function *write_fn,
                            MPI_Datarep_extent_function *extent_fn, void *state)
{
    return datarep_register(
        name, (struct face_rep){.read_fn = (datarep_fn *)read_fn,
                                .write_fn = (datarep_fn *)write_fn,
                                .extent_fn = extent_fn,
                                .state = state});
}

static int accept_datarep(const char *name,
                          MPI_Datarep_conversion_function *read_fn,
                          MPI_Datarep_conversion_function *write_fn,
                          MPI_Datarep_extent_function *extent_fn, void *state)
{
    return OMPI_SUCCESS;
}

/*
 * MPI_Register_datarep fails if any component refuses, and OMPIO and ROMIO refuse
 * all conversions. So they are not asked, and refuse a view with the name instead.
 * Open MPI has loaded all components before it opens one.
 */
static int open_component(void)
{
    mca_base_component_list_item_t *item;

    OPAL_LIST_FOREACH(item, &ompi_io_base_framework.framework_components,
                      mca_base_component_list_item_t)
    {
        const char *name = item->cli_component->mca_component_name;

        if (strcmp(name, "ompio") == 0 || strncmp(name, "romio", 5) == 0)
            ((compat_component *)item->cli_component)->io_register_datarep =
                accept_datarep;
    }
    return OMPI_SUCCESS;
}

static int delete_query(const char *path, opal_info_t *info,
                        struct mca_io_base_delete_t **data_out,
                        bool *usable_out, int *priority_out)
{
    const char *rest;

    *data_out = NULL;
    *usable_out = face_driver_to_delete(path, &rest) != NULL;
    *priority_out = *usable_out ? priority : -1;
    return OMPI_SUCCESS;
}

static int delete_select(const char *path, opal_info_t *info,
                         struct mca_io_base_delete_t *data)
{
    return face_delete(path);
}

static int delete_unselect(const char *path, opal_info_t *info,
                           struct mca_io_base_delete_t *data)
{
    return OMPI_SUCCESS;
}

FACE_EXPORT compat_component mca_io_capstan_component = {
    .io_version =
        {
            COMPAT_IO_VERSION,
            .mca_component_name = "capstan",
            .mca_component_major_version = 0,
            .mca_component_minor_version = 1,
            .mca_component_release_version = 0,
            .mca_register_component_params = register_parameters,
            .mca_open_component = open_component,
            .mca_close_component = close_component,
        },
    .io_data = {.param_field = MCA_BASE_METADATA_PARAM_CHECKPOINT},
    .io_init_query = init_query,
    .io_file_query = file_query,
    .io_file_unquery = file_unquery,
    .io_delete_query = delete_query,
    .io_delete_select = delete_select,
    .io_delete_unquery = delete_unselect,
    .io_register_datarep = register_datarep,
};
