/* SPDX-License-Identifier: BSD-3-Clause */
#include "sim/directories.h"

#include "tests/base/unit.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>

static struct {
    struct sim_cluster *sim; /* NULL: there are no directories */
    char top[256];
    int home_fd;      /* the test's own working directory */
    unsigned entered; /* the machine whose root is the working directory */
    unsigned nspares;
    struct sim_device devices[DEVICES_MAX];
    unsigned ndevices;
} all;

static void must(bool is_done, const char *what)
{
    if (is_done)
        return;
    perror(what);
    abort();
}

int __wrap_fsync(int fd);

/* No simulated loss of power touches these files, so they need no flush. */
int __wrap_fsync(int fd)
{
    (void)fd;
    return 0;
}

void directories_locate(unsigned machine, const char *path, char real[PATH_MAX])
{
    snprintf(real, PATH_MAX, "%s/%u%s", all.top, machine,
             path + strlen(SIM_ROOT));
}

void directories_spare(char real[PATH_MAX])
{
    snprintf(real, PATH_MAX, "%s/spare-%u", all.top, all.nspares++);
}

void directories_enter(unsigned machine)
{
    char real[PATH_MAX];

    if (machine == all.entered)
        return;
    directories_locate(machine, SIM_ROOT, real);
    must(chdir(real) == 0, real);
    all.entered = machine;
}

static void move(const char *from, const char *to)
{
    must(rename(from, to) == 0 || errno == ENOENT, from);
}

void directories_exchange(const char *a, const char *b)
{
    char spare[PATH_MAX];

    directories_spare(spare);
    move(a, spare);
    move(b, a);
    move(spare, b);
}

/*
 * Devices.
 */

static void link_in(const char *directory, char link[PATH_MAX])
{
    snprintf(link, PATH_MAX, "%.4000s/objects", directory);
}

const struct sim_device *directories_device(const char *directory)
{
    char link[PATH_MAX], number[16] = "";

    link_in(directory, link);
    if (readlink(link, number, sizeof(number) - 1) < 0)
        return NULL;
    return &all.devices[atoi(number)];
}

const struct sim_device *directories_mount(const char *directory)
{
    const struct sim_device *device = directories_device(directory);
    char link[PATH_MAX], number[16];

    if (device != NULL)
        return device;
    must(all.ndevices < DEVICES_MAX, "too many devices");
    link_in(directory, link);
    snprintf(number, sizeof(number), "%u", all.ndevices);
    must(symlink(number, link) == 0, link);
    sim_make_device(all.sim, &all.devices[all.ndevices]);
    return &all.devices[all.ndevices++];
}

unsigned directories_number(const struct record_file *record)
{
    unsigned number = 0;

    while (all.devices[number].record != record)
        number++;
    return number;
}

/* The directory is there, but holds nothing any more. */
static void empty_directory(const struct sim_server *server)
{
    char real[PATH_MAX], spare[PATH_MAX];

    directories_locate(server->machine, server->directory, real);
    directories_spare(spare);
    must(mkdir(spare, 0700) == 0, spare);
    directories_exchange(real, spare);
}

/*
 * All of them.
 */

static void make(unsigned machine, const char *path)
{
    char real[PATH_MAX];

    directories_locate(machine, path, real);
    must(mkdir(real, 0700) == 0, real);
}

static void remove_at_exit(void)
{
    if (all.sim != NULL)
        unit_tempdir_remove(all.top);
}

void directories_create(struct sim_cluster *sim)
{
    const struct cluster *map = sim->cluster;
    static bool is_registered;
    char top[256], real[PATH_MAX];

    if (!is_registered)
        is_registered = atexit(remove_at_exit) == 0;
    memset(&all, 0, sizeof(all));
    unit_tempdir_make(top);
    must(realpath(top, real) != NULL && strlen(real) < sizeof(all.top), top);
    memcpy(all.top, real, strlen(real) + 1);
    all.sim = sim;
    all.entered = UINT_MAX;
    all.home_fd = open(".", O_PATH | O_CLOEXEC);
    sim->empty_directory = empty_directory;
    make(NO_MACHINE, SIM_ROOT);
    for (unsigned i = 0; i < MACHINES_MAX; i++) {
        make(i, SIM_ROOT);
        make(i, SIM_DISK);
        make(i, SIM_SECOND_DISK);
    }
    for (unsigned i = 0; i < map->ntargets; i++)
        make((unsigned)(map->targets[i]->server - map->servers),
             map->targets[i]->directory);
}

void directories_destroy(void)
{
    must(fchdir(all.home_fd) == 0, "the working directory");
    close(all.home_fd);
    unit_tempdir_remove(all.top);
    for (unsigned i = 0; i < all.ndevices; i++)
        sim_free_device(&all.devices[i]);
    all.sim = NULL;
}
