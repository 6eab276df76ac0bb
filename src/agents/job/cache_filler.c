/* SPDX-License-Identifier: BSD-3-Clause */
/*
 *  1. The node reads START_BYTES of sealed files. The child starts, and lists the imports.
 *  2. If they fit, it lays the index out.
 *  3. It copies the files that the servers have, and lists again for the others. So the
 *     repository sends nothing for it.
 *
 * The child copies whole files, since a shuffled epoch gives a node other samples than the
 * last one did. It stays within PACE times the bytes that the node has read. So up to
 * PACE nodes have all after one epoch, and a wide job that reads once copies little.
 *
 * The parent gives the room back, since the child may be dead or wait for a server. A
 * writer that is faster still loses nothing: a full server puts it off for seconds.
 *
 * Possible failure modes are: the child fails or is killed. The next goes on from the index.
 */
#include "agents/job/cache_filler.h"

#include <capstan/map.h>
#include <capstan/tier.h>

#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/vfs.h>
#include <sys/wait.h>
#include <unistd.h>

#include "agents/job/services.h"
#include "base/array.h"
#include "base/clock.h"
#include "base/host_memory.h"
#include "base/mem.h"
#include "base/node_cache.h"
#include "base/number.h"
#include "base/rng.h"

constexpr uint64_t PACE = 8;
constexpr uint64_t START_BYTES = 32 << 20; /* less is not worth a listing */
constexpr size_t CHUNK_BYTES = 4 << 20;
constexpr uint64_t SERVERS_RESERVE = 64 << 20; /* or a third of a small disk */
constexpr uint64_t RESTART_NS = 2 * NS_PER_SEC;
constexpr int REST_MS = 20;
constexpr uint64_t PAUSE_MAX_NS = 10 * NS_PER_SEC;
constexpr uint64_t PAUSE_PER_LISTING = 10; /* at least, by their times */
constexpr int NICENESS = 10;

struct listing {
    uint64_t cluster;
    struct node_cache_entry *files; /* `cached`: the size, or 0 if absent */
    size_t count, room;
};

/* Return the bytes that the scratch can take. A tmpfs takes them from the program.
 * @param size_out  of the scratch. */
static uint64_t free_bytes(const struct node_cache *cache, uint64_t *size_out)
{
    struct statfs fs = {};
    uint64_t bytes;

    fstatfs(cache->fd, &fs);
    *size_out = fs.f_blocks * (uint64_t)fs.f_frsize;
    bytes = fs.f_bavail * (uint64_t)fs.f_frsize;
    return fs.f_type == TMPFS_MAGIC ? least(bytes, host_memory_left() / 2)
                                    : bytes;
}

static bool fits(const struct cache_filler *filler)
{
    return filler->cache->head->missing_bytes + filler->reserve_bytes <=
           free_bytes(filler->cache, &(uint64_t){});
}

/*
 * The child.
 */

static int add_file(void *ctx, const struct capstan_tier_entry *entry)
{
    struct listing *listing = ctx;

    if (mem_reserve(&listing->files, &listing->room, listing->count + 1,
                    sizeof(*listing->files)) != 0)
        return -ENOMEM;
    listing->files[listing->count] = (struct node_cache_entry){
        entry->ino, entry->size, .cached = entry->is_absent ? 0 : entry->size};
    listing->count += entry->size > 0;
    return 0;
}

/* True for an --import's repository, where it is first named. */
static bool is_listed(const struct services *services, unsigned index)
{
    const char *const *names = services->repositories;

    for (unsigned i = 0; i < index; i++)
        if (services->imports >> i & 1 && strcmp(names[i], names[index]) == 0)
            return false;
    return services->imports >> index & 1;
}

static int list(const struct services *services,
                struct capstan_session *session, struct listing *listing)
{
    listing->cluster = capstan_session_cluster_id(session);
    listing->count = 0;
    for (unsigned i = 0; i < services->nrepositories; i++)
        if (is_listed(services, i) &&
            capstan_tier_list(session, services->repositories[i], add_file,
                              listing) != 0)
            return -1;
    ARRAY_SORT(listing->files, listing->count, array_by_number);
    return 0;
}

/* Count the room that is missing, and lay the index out if there is none.
 * @return false: there is nothing to fill. */
static bool prepare(const struct cache_filler *filler,
                    const struct listing *listing)
{
    struct node_cache *cache = filler->cache;
    bool has_index = node_cache_map(cache);
    uint64_t missing = 0;

    for (size_t i = 0; has_index && i < cache->nentries; i++)
        missing +=
            node_cache_room(cache->entries[i].size - cache->entries[i].cached);
    for (size_t i = 0; !has_index && i < listing->count; i++)
        missing += node_cache_room(listing->files[i].size);
    cache->head->missing_bytes = missing;
    return missing > 0 && fits(filler) &&
           (has_index ||
            node_cache_lay_out(cache, listing->cluster, listing->files,
                               listing->count) == 0);
}

/* The child's own reads count as asked for, too. */
static void await_turn(const struct node_cache_head *head)
{
    while (PACE * head->asked_bytes <= (PACE + 1) * head->copied_bytes)
        poll(nullptr, 0, REST_MS);
}

/* A file that has gone, can still change or cannot be read is left to the servers.
 * @return 0, or why the cache cannot be written. */
static int copy_file(struct node_cache *cache, struct capstan_session *session,
                     struct node_cache_entry *entry)
{
    static char chunk[CHUNK_BYTES];
    struct capstan_file *file = nullptr;
    size_t length;
    int rc = 0;

    await_turn(cache->head);
    capstan_inode_open(session, entry->ino, CAPSTAN_OPEN_READ, &file,
                       &(struct capstan_stat){});
    while (rc == 0 && file != nullptr && entry->cached < entry->size &&
           capstan_file_state(file) == CAPSTAN_SEALED &&
           capstan_file_read(file, entry->cached, chunk, CHUNK_BYTES,
                             &length) == 0 &&
           length == least(CHUNK_BYTES, entry->size - entry->cached)) {
        cache->head->copied_bytes += length;
        cache->head->local_bytes -= length;
        rc = node_cache_append(cache, entry, chunk, length);
        if (entry->cached < entry->size)
            await_turn(cache->head);
    }
    capstan_file_close(&file);
    return rc;
}

/* Inode numbers begin with their target, so each node starts elsewhere.
 * @return 0 if files are left for a later round. */
static int copy_round(struct node_cache *cache, struct capstan_session *session,
                      const struct listing *listing)
{
    uint64_t first = rng_id() >> 1;
    bool is_over = true;

    for (size_t i = 0; i < listing->count; i++) {
        const struct node_cache_entry *file =
            &listing->files[(first + i) % listing->count];
        struct node_cache_entry *entry =
            node_cache_find(cache, listing->cluster, file->ino, file->size);

        if (entry == nullptr || entry->cached == entry->size)
            continue;
        if (file->cached > 0 && copy_file(cache, session, entry) != 0)
            return -1;
        is_over &= entry->cached == entry->size;
    }
    if (is_over) /* also if files have gone */
        cache->head->missing_bytes = 0;
    return is_over;
}

/* Listings load the servers, so they get rarer while nothing arrives. */
static void pause_after(uint64_t listing_ns, uint64_t idle_ns)
{
    uint64_t ns = greatest(PAUSE_PER_LISTING * listing_ns,
                           least(idle_ns / 8, PAUSE_MAX_NS));

    poll(nullptr, 0, REST_MS + (int)(ns / NS_PER_MS));
}

[[noreturn]] static void be_child(const struct cache_filler *filler)
{
    struct capstan_session *session;
    struct listing listing = {};
    const struct node_cache_head *head = filler->cache->head;
    uint64_t copied_ns = tool_now_ns();

    prctl(PR_SET_NAME, "capstan-fill");
    prctl(PR_SET_PDEATHSIG, (long)SIGKILL);
    (void)!nice(NICENESS);
    if (tool_session_open(&filler->services->place, &session) != TOOL_OK)
        _exit(1);
    capstan_session_set_resident_only(session, true);
    for (;;) {
        uint64_t took_ns = -tool_now_ns(), copied_bytes = head->copied_bytes;

        if (list(filler->services, session, &listing) != 0 ||
            !prepare(filler, &listing))
            break;
        took_ns += tool_now_ns();
        if (copy_round(filler->cache, session, &listing) != 0)
            break;
        if (head->copied_bytes != copied_bytes)
            copied_ns = tool_now_ns();
        pause_after(took_ns, tool_now_ns() - copied_ns);
    }
    capstan_session_close(&session);
    _exit(0);
}

/*
 * The parent.
 */

void cache_filler_start(struct cache_filler *filler,
                        const struct services *services)
{
    char path[PATH_MAX];
    uint64_t size;

    *filler = (struct cache_filler){.services = services};
    if (services->server == 0 || services->imports == 0)
        return;
    node_cache_path(services->place.root, path);
    if (node_cache_open(path, true, &filler->cache) != 0)
        return;
    filler->cache->head->missing_bytes = 1; /* the child finds out */
    filler->reserve_bytes = free_bytes(filler->cache, &size) / 4;
    filler->reserve_bytes += least(SERVERS_RESERVE, size / 3);
}

/* The caller may have reaped the child. */
static bool has_child(struct cache_filler *filler)
{
    if (filler->pid > 0 && waitpid(filler->pid, nullptr, WNOHANG) != 0)
        filler->pid = 0;
    return filler->pid > 0;
}

static void give_room_back(struct cache_filler *filler)
{
    if (has_child(filler) && kill(filler->pid, SIGKILL) == 0)
        waitpid(filler->pid, nullptr, 0);
    if (filler->started_ns != 0)
        node_cache_cut(filler->cache);
    filler->pid = 0;
    filler->started_ns = 0;
}

void cache_filler_tend(struct cache_filler *filler)
{
    if (filler->cache == nullptr ||
        filler->cache->head->asked_bytes < START_BYTES)
        return;
    if (!fits(filler)) {
        give_room_back(filler);
    } else if (!has_child(filler) && filler->cache->head->missing_bytes > 0 &&
               (filler->started_ns == 0 ||
                tool_now_ns() - filler->started_ns > RESTART_NS)) {
        filler->started_ns = tool_now_ns();
        if ((filler->pid = fork()) == 0)
            be_child(filler);
    }
}

void cache_filler_stop(struct cache_filler *filler)
{
    char path[PATH_MAX];

    if (filler->cache == nullptr)
        return;
    give_room_back(filler);
    node_cache_path(filler->services->place.root, path);
    unlink(path);
    node_cache_close(&filler->cache);
}
