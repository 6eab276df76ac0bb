/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * `capstan clone` against a library whose requests all time out from the n-th
 * on, for every n. The stubs here take the place of the library's functions.
 *
 * The source is /s with four files, a symbolic link and two directories, which
 * hold four files and a link each.
 */
#include "tests/base/unit.h"
#include "console/tool.h"
#include "tools/commands/commands.h"

#include <capstan/batch.h>
#include <capstan/inode.h>
#include <capstan/rights.h>
#include <capstan/tier.h>

#include <errno.h>
#include <limits.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static const char *const names[] = {"f1", "d1", "f2", "l", "f3", "d2", "f4"};
#define NAMES (sizeof(names) / sizeof(names[0]))
#define FILES 12

static atomic_bool has_begun; /* the first directory was asked for */
static atomic_uint requests, timeouts, links;
static unsigned answered; /* requests before the first timeout */

static int request(void)
{
    if (!has_begun || requests++ < answered)
        return 0;
    timeouts++;
    return -ETIMEDOUT;
}

struct capstan_dir {
    bool is_top;
    size_t next;
};

static struct capstan_stat stat_of(const char *name)
{
    return (struct capstan_stat){.ino = (unsigned char)*name,
                                 .mode = 0755,
                                 .type = *name == 'f'   ? CAPSTAN_FILE
                                         : *name == 'l' ? CAPSTAN_SYMLINK
                                                        : CAPSTAN_DIRECTORY};
}

int capstan_session_open(const struct capstan_options *options,
                         struct capstan_session **session_out)
{
    *session_out = (struct capstan_session *)&answered; /* only not NULL */
    return 0;
}

void capstan_session_close(struct capstan_session **session_p)
{
    *session_p = NULL;
}

void capstan_session_set_stop(struct capstan_session *session,
                              bool (*is_stopped)(void))
{
}

void capstan_session_ignore_promises(struct capstan_session *session)
{
}

void capstan_session_set_directory(struct capstan_session *session,
                                   uint64_t ino)
{
}

const char *capstan_session_error(const struct capstan_session *session)
{
    return "timed out";
}

int capstan_stat(struct capstan_session *session, const char *path,
                 struct capstan_stat *stat_out)
{
    *stat_out = stat_of(strrchr(path, '/') + 1);
    return request();
}

/* Nothing has an ACL. */
int capstan_xattr_get(struct capstan_session *session, uint64_t ino,
                      const char *name, void *value, size_t room,
                      size_t *len_out)
{
    int rc = request();

    return rc != 0 ? rc : -ENODATA;
}

int capstan_rights_give(const struct capstan_rights_target *target,
                        const struct capstan_rights *rights, unsigned flags,
                        struct capstan_rights_result *result_out)
{
    *result_out = (struct capstan_rights_result){.has_ids = true};
    return request();
}

int capstan_lstat(struct capstan_session *session, const char *path,
                  struct capstan_stat *stat_out)
{
    return strcmp(path, "/new") == 0 ? -ENOENT
                                     : capstan_stat(session, path, stat_out);
}

int capstan_mkdir_for(struct capstan_session *session, const char *path,
                      uint32_t mode, uint64_t count, unsigned flags)
{
    CU_ASSERT(count == NAMES || count == NAMES - 2);
    has_begun = true;
    return request();
}

int capstan_dir_open(struct capstan_session *session, const char *path,
                     struct capstan_dir **dir_out)
{
    int rc = request();

    if (rc != 0)
        return rc;
    *dir_out = malloc(sizeof(**dir_out));
    if (*dir_out == NULL)
        return -ENOMEM;
    **dir_out = (struct capstan_dir){.is_top = strcmp(path, "/s/") == 0};
    return 0;
}

int capstan_dir_read(struct capstan_dir *dir, struct capstan_dirent *entry_out)
{
    while (dir->next < NAMES && !dir->is_top && *names[dir->next] == 'd')
        dir->next++;
    if (dir->next == NAMES)
        return -ENOENT;
    *entry_out = (struct capstan_dirent){.name = names[dir->next],
                                         .stat = stat_of(names[dir->next])};
    dir->next++;
    return request();
}

void capstan_dir_skip_sizes(struct capstan_dir *dir)
{
}

void capstan_dir_close(struct capstan_dir **dir_p)
{
    free(*dir_p);
    *dir_p = NULL;
}

int capstan_readlink(struct capstan_session *session, const char *path,
                     char *text, size_t room, size_t *len_out)
{
    *len_out = 0;
    return request();
}

int capstan_resolve(struct capstan_session *session, const char *path,
                    unsigned flags, uint64_t *ino_out)
{
    *ino_out = 1;
    return request();
}

int capstan_resolve_parent(struct capstan_session *session, const char *path,
                           uint64_t *dir_out, char *name_out)
{
    *dir_out = 1;
    snprintf(name_out, NAME_MAX + 1, "%s", basename(path));
    return request();
}

int capstan_link_at(struct capstan_session *session, uint64_t ino, uint64_t dir,
                    const char *name, struct capstan_stat *stat_out)
{
    links++;
    return request();
}

int capstan_batch_clone(struct capstan_session *session,
                        struct capstan_batch_file *files, size_t count)
{
    int rc = request();

    for (size_t i = 0; i < count; i++)
        links += (files[i].rc = rc) == 0;
    return rc;
}

#define STUB(name, ...)                                                        \
    int capstan_##name(struct capstan_session *session, __VA_ARGS__)           \
    {                                                                          \
        return request();                                                      \
    }
STUB(access, const char *path, unsigned mask)
STUB(seal, uint64_t ino)
STUB(symlink, const char *text, const char *path)
STUB(rename, const char *from, const char *to, unsigned flags)
STUB(setattr, const char *path, unsigned flags,
     const struct capstan_change *change)

static int run_clone(const char *jobs, unsigned answers)
{
    const struct tool_command command = {"clone", "", "", 2, 2, cmd_clone};
    char *argv[] = {"clone", "-j", (char *)jobs, "/s", "/new", NULL};

    has_begun = false;
    requests = timeouts = links = 0;
    answered = answers;
    optind = 0;
    return cmd_clone(&command, 5, argv);
}

static void expect_timeouts(const char *jobs, unsigned at_most)
{
    unsigned all;

    CU_ASSERT_EQUAL_FATAL(run_clone(jobs, UINT_MAX), TOOL_OK);
    CU_ASSERT_EQUAL(links, FILES);
    all = requests;
    for (unsigned n = 0; n < all; n++) {
        int rc = run_clone(jobs, n);

        /* Threads may cut fewer batches this time, and end before the n-th. */
        CU_ASSERT(timeouts >= 1 || (at_most > 1 && links == FILES));
        CU_ASSERT_EQUAL(rc, timeouts >= 1 ? TOOL_FAILED : TOOL_OK);
        CU_ASSERT(timeouts <= at_most);
    }
}

static void test_no_request_follows_the_first_timeout(void)
{
    expect_timeouts("1", 1);
}

/* Two workers and the walk may each have a request under way. */
static void test_each_thread_times_out_once_at_most(void)
{
    expect_timeouts("2", 3);
}

int main(void)
{
    const struct unit_test tests[] = {
        UNIT_TEST(test_no_request_follows_the_first_timeout),
        UNIT_TEST(test_each_thread_times_out_once_at_most),
    };

    return UNIT_MAIN("a clone that times out", tests);
}
