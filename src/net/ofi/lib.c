/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * libfabric, loaded when the process opens the first endpoint that needs it.
 *
 * It brings the libraries of adapters along, and two of those (libpsm2,
 * libinfinipath) measure a clock for 0.1 s each when they are loaded. No
 * setting avoids that. Programs whose cluster does not need libfabric do not
 * load it.
 *
 * The happy path: open the library, find its functions in the version whose
 * structures we were compiled with (configure saw which), and give the program
 * its signals back. CAPSTAN_FABRIC names another library.
 *
 * Three kinds of process cannot use their provider through that library:
 *  - a forked child whose parent had loaded libfabric or librdmacm. They keep
 *    the parent's descriptors of the device, which the kernel does not let a
 *    child use, and have no call that forgets them;
 *  - a client over verbs, which needs the cache of registrations turned off
 *    (memory.c). Only the environment does that, for the program's MPI as well;
 *  - one whose FI_PROVIDER, which MPIs set for themselves, hides the provider.
 * They get a private copy of it and of all that it links, with a
 * second C library (private.c).
 *
 * Possible failure modes are: no such library, a version of a function that it
 * does not have, no namespace left for a copy. It stays loaded for the life of
 * the process, since its destructors do not expect to run before that.
 */
#include "net/ofi/ofi.h"

#include "base/mem.h"
#include "base/rdma.h"
#include "base/thread.h"

#include "config.h"

#include <dlfcn.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#define LIBRARY "libfabric.so.1"
#define SET "CAPSTAN_FABRIC"

#define RXM_SHARED "FI_OFI_RXM_USE_SRX"
#define RXM_RECEIVES "FI_OFI_RXM_MSG_RX_SIZE"
#define RXM_RECEIVES_COUNT "1024"
#define RXM_ACCEPTS "FI_OFI_RXM_CM_PROGRESS_INTERVAL"
#define RXM_ACCEPTS_US "100"
#define FILTER "FI_PROVIDER"
#define FILTER_NOTHING "^none"
#define UNIVERSE "FI_UNIVERSE_SIZE"
#define UNIVERSE_SOFTWARE "120" /* rxe's queues end at 32767 entries */

#define PF_FORKNOEXEC 0x40u /* in the flags of /proc/self/stat */

typedef int setenv_fn(const char *name, const char *value, int overwrite);

struct loaded {
    struct ofi_lib lib;
    bool is_tried;
    char error[NET_WHY_MAX]; /* "": it is there */
};

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_once_t once = PTHREAD_ONCE_INIT;
static struct loaded shared;
static struct loaded unfiltered; /* private, for providers without a card */
static struct loaded *for_card;  /* shared, or a private copy */
static pid_t for_card_pid;       /* which has chosen it */
static bool is_configured;       /* by net_prepare_server() */

static const struct {
    const char *name, *abi;
    size_t field;
} functions[] = {
    {"fi_getinfo", FI_GETINFO_ABI, offsetof(struct ofi_lib, getinfo)},
    {"fi_freeinfo", FI_FREEINFO_ABI, offsetof(struct ofi_lib, freeinfo)},
    {"fi_dupinfo", FI_DUPINFO_ABI, offsetof(struct ofi_lib, dupinfo)},
    {"fi_fabric", FI_FABRIC_ABI, offsetof(struct ofi_lib, fabric)},
    {"fi_version", "", offsetof(struct ofi_lib, version)},
    {"fi_strerror", FI_STRERROR_ABI, offsetof(struct ofi_lib, strerror)},
};

static bool find(void *handle, const char *name, const char *abi, void *to)
{
    void *found =
        abi[0] == '\0' ? dlsym(handle, name) : dlvsym(handle, name, abi);

    memcpy(to, &found, sizeof(found));
    return found != NULL;
}

static bool find_functions(void *handle, struct ofi_lib *lib)
{
    for (size_t i = 0; i < sizeof(functions) / sizeof(functions[0]); i++)
        if (!find(handle, functions[i].name, functions[i].abi,
                  (char *)lib + functions[i].field))
            return false;
    return true;
}

/* --- Settings: libfabric reads them from the environment. A user's stay. --- */

/*
 * True if we should turn on shared receive queues: RXM_SHARED is unset, and
 * every card of this host has them. It also affects the program's MPI.
 */
static bool wants_srq(void)
{
    struct rdma_port ports[RDMA_PORTS_MAX];
    unsigned count = getenv(RXM_SHARED) == NULL ? rdma_list_ports(ports) : 0;

    for (unsigned i = 0; i < count; i++)
        if (!ports[i].has_srq)
            return false;
    return getenv(RXM_SHARED) == NULL;
}

/*
 * Configure ofi_rxm for 1024 shared receive buffers. It fills buffers of 16 KiB
 * when an endpoint is enabled: 4096 that all connections share, or over verbs
 * 128 for each connection. 1024 suffice, since senders are held back when they
 * are used up. A user who decides about sharing sets the number too.
 */
static void take_less_memory(setenv_fn *set)
{
    if (!wants_srq())
        return;
    set(RXM_SHARED, "1", 0);
    set(RXM_RECEIVES, RXM_RECEIVES_COUNT, 0);
}

/*
 * As setenv() without overwriting, beside threads that may call getenv(). They go
 * on reading the old array, which setenv() could free.
 */
static int add_variable(const char *name, const char *value, int overwrite)
{
    static struct added {
        struct added *before; /* nothing here is ever freed */
        char text[64];
        char *variables[];
    } *last;
    struct added *added;
    char **old = environ;
    size_t n = 0;

    if (getenv(name) != NULL)
        return 0;
    while (old != NULL && old[n] != NULL)
        n++;
    added = calloc(1, sizeof(*added) + (n + 2) * sizeof(*old));
    if (added == NULL)
        return -1;
    snprintf(added->text, sizeof(added->text), "%s=%s", name, value);
    added->variables[n] = added->text;
    while (n-- > 0)
        added->variables[n] = old[n];
    added->before = last;
    last = added;
    __atomic_store_n(&environ, added->variables, __ATOMIC_RELEASE);
    return 0;
}

static bool has_software_device(void)
{
    struct rdma_port ports[RDMA_PORTS_MAX];
    unsigned count = rdma_list_ports(ports);

    for (unsigned i = 0; i < count; i++)
        if (ports[i].is_software)
            return true;
    return false;
}

/*
 * Set the variables for verbs, in a libfabric that only Capstan uses. With
 * them, removing a peer closes its connection.
 */
static void configure_verbs(setenv_fn *set)
{
    take_less_memory(set);
    set("FI_MR_CACHE_MAX_COUNT", "0", 1);
    set("FI_AV_REMOVE_CLEANUP", "1", 1);
    if (has_software_device())
        set(UNIVERSE, UNIVERSE_SOFTWARE, 0);
}

/*
 * ofi_rxm looks for new and ended connections only every 10 ms by default, but its
 * descriptor is ready meanwhile. So each caller would wait, and the reactor spin.
 */
void net_prepare_server(const char *provider)
{
    /* libfabric 1.17 puts ofi_rxm on top of tcp unasked. */
    bool has_rxm =
        strstr(provider, "ofi_rxm") != NULL || strcmp(provider, "tcp") == 0;

    unsetenv(FILTER);
    setenv(RXM_ACCEPTS, RXM_ACCEPTS_US, 0);
    if (rdma_is_verbs(provider))
        configure_verbs(setenv);
    else if (has_rxm)
        take_less_memory(setenv);
    if (has_rxm) /* for net_reset() */
        setenv("FI_AV_REMOVE_CLEANUP", "1", 1);
    is_configured = rdma_is_verbs(provider);
}

/* --- Loading --- */

static void *open_shared(const char *name)
{
    take_less_memory(thread_is_alone() ? setenv : add_variable);
    return dlopen(name, RTLD_NOW | RTLD_LOCAL);
}

static void *open_private(const char *name, struct ofi_libc *libc)
{
    if (!ofi_libc_open(libc))
        return NULL;
    configure_verbs(libc->setenv);
    libc->setenv(FILTER, FILTER_NOTHING, 1);
    return dlmopen(libc->space, name, RTLD_NOW | RTLD_LOCAL);
}

static void load(struct loaded *loaded)
{
    const char *name = secure_getenv(SET), *cause;
    struct ofi_signals kept;
    void *handle;

    if (name == NULL || name[0] == '\0')
        name = LIBRARY;
    ofi_signals_keep(&kept);
    handle = loaded == &shared ? open_shared(name)
                               : open_private(name, &loaded->lib.libc);
    ofi_signals_restore(&kept);
    loaded->is_tried = true;
    if (handle != NULL && find_functions(handle, &loaded->lib))
        return;
    cause = dlerror();
    snprintf(loaded->error, sizeof(loaded->error), "%s",
             cause != NULL ? cause : "no thread keys are left for libfabric");
}

static bool is_forked(void)
{
    FILE *file = fopen("/proc/self/stat", "re");
    char line[512] = "";
    const char *fields;
    unsigned flags = 0;

    if (file == NULL)
        return false;
    fields = fgets(line, sizeof(line), file) ? strrchr(line, ')') : NULL;
    fclose(file);
    return fields != NULL &&
           sscanf(fields, ") %*c %*d %*d %*d %*d %*d %u", &flags) == 1 &&
           (flags & PF_FORKNOEXEC) != 0;
}

static bool is_loaded(const char *name)
{
    void *handle = dlopen(name, RTLD_LAZY | RTLD_NOLOAD);

    if (handle != NULL)
        dlclose(handle);
    return handle != NULL;
}

/* True if a parent process, or its MPI, may have opened the device. */
static bool has_inherited_device(void)
{
    if (for_card != NULL)
        return for_card_pid != getpid();
    return (is_loaded("librdmacm.so.1") || is_loaded(LIBRARY)) && is_forked();
}

/* True if a list with commas has the first `len` letters of a name. */
static bool is_listed(const char *list, const char *name, size_t len)
{
    for (; *list != '\0'; list += strspn(list, ",")) {
        if (strcspn(list, ",") == len && strncasecmp(list, name, len) == 0)
            return true;
        list += strcspn(list, ",");
    }
    return false;
}

/*
 * True if the variable may hide a provider such as "verbs;ofi_rxm": fabric(7). It lists
 * the allowed core providers, or after "^" the excluded ones, of any kind.
 */
static bool is_filtered(const char *provider)
{
    const char *list = getenv(FILTER);
    size_t len = strcspn(provider, ";");

    if (list == NULL || *list == '\0')
        return false;
    if (*list == '^')
        return is_listed(list + 1, provider, len) ||
               strstr(list, "ofi_") != NULL;
    return !is_listed(list, provider, len) &&
           !is_listed(list, provider, strlen(provider));
}

static struct loaded *choose_for_card(const char *provider)
{
    bool is_private;

    if (for_card != NULL && for_card_pid == getpid())
        return for_card;
    is_private =
        !is_configured && (rdma_is_verbs(provider) || has_inherited_device() ||
                           is_filtered(provider));
    for_card = is_private ? mem_calloc(1, sizeof(*for_card)) : &shared;
    for_card_pid = getpid();
    return for_card;
}

static void take_lock(void)
{
    pthread_mutex_lock(&lock);
}

static void drop_lock(void)
{
    pthread_mutex_unlock(&lock);
}

static void watch_forks(void)
{
    pthread_atfork(take_lock, drop_lock, drop_lock);
}

bool net_ofi_has_parents_card(void)
{
    bool has;

    pthread_once(&once, watch_forks);
    take_lock();
    has = !is_configured && has_inherited_device();
    drop_lock();
    return has;
}

const struct ofi_lib *ofi_lib_get(const struct net_config *config)
{
    struct loaded *loaded;

    pthread_once(&once, watch_forks);
    take_lock();
    loaded = rdma_is_card(config->provider)  ? choose_for_card(config->provider)
             : is_filtered(config->provider) ? &unfiltered
                                             : &shared;
    if (loaded != NULL && !loaded->is_tried)
        load(loaded);
    drop_lock();
    if (loaded == NULL || loaded->error[0] != '\0') {
        net_explain(config, "%s", loaded != NULL ? loaded->error : "no memory");
        return NULL;
    }
    ofi_lib_enter(&loaded->lib);
    return &loaded->lib;
}
