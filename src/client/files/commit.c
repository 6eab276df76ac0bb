/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * capstan_commit(): asks the watchers of a path and of the directories above it
 * for a cut, and waits for them (base/commit_status.h).
 */
#pragma GCC visibility push(default)
#include <capstan/commit.h>
#pragma GCC visibility pop

#include "base/clock.h"
#include "base/commit_status.h"
#include "base/mem.h"
#include "client/files/file.h"
#include "client/files/names.h"

#include <limits.h>
#include <stdlib.h>
#include <unistd.h>

#define SILENCE_NS (30 * NS_PER_SEC)
#define PAUSE_FIRST_US 2000u
#define PAUSE_MAX_US 100000u

struct watcher {
    uint64_t ino;
    char name[COMMIT_XATTR_NAME_MAX]; /* of its status */
    uint64_t begun;
};

struct watchers {
    struct capstan_session *session;
    const char *request;
    struct watcher *all;
    size_t count, room;
};

static int read_status(struct capstan_session *session,
                       const struct watcher *watcher,
                       struct commit_status *status_out)
{
    char text[COMMIT_STATUS_MAX] = "";
    size_t length;
    int rc = capstan_xattr_get(session, watcher->ino, watcher->name, text,
                               sizeof(text) - 1, &length);

    return rc != 0 || commit_status_parse(text, status_out) ? rc : -ENODATA;
}

static int ask(struct watchers *watchers, uint64_t ino, const char *name)
{
    struct watcher watcher = {.ino = ino};
    char request[COMMIT_XATTR_NAME_MAX];
    struct commit_status status = {0};
    int rc;

    snprintf(watcher.name, sizeof(watcher.name), "%.63s", name);
    snprintf(request, sizeof(request), "%s%.16s", watchers->request,
             name + strlen(COMMIT_XATTR_STATUS));
    if ((rc = read_status(watchers->session, &watcher, &status)) != 0)
        return rc == -ENODATA ? 0 : rc;
    if (mem_reserve(&watchers->all, &watchers->room, watchers->count + 1,
                    sizeof(watcher)) != 0)
        return cli_fail(watchers->session, -ENOMEM, "commit");
    watcher.begun = status.begun;
    watchers->all[watchers->count++] = watcher;
    return capstan_xattr_set(watchers->session, ino, request, "", 0, 0);
}

/* Ask the watchers of one directory. One that cannot be read has none. */
static int ask_at(struct watchers *watchers, uint64_t ino)
{
    char names[CAPSTAN_XATTRS_MAX];
    size_t length = 0;
    int rc = capstan_xattr_list(watchers->session, ino, names, sizeof(names),
                                &length);

    for (const char *name = names; rc == 0 && name < names + length;
         name += strlen(name) + 1)
        if (strncmp(name, COMMIT_XATTR_STATUS, strlen(COMMIT_XATTR_STATUS)) ==
            0)
            rc = ask(watchers, ino, name);
    return rc == -EACCES && length == 0 ? 0 : rc;
}

static int ask_all(struct watchers *watchers, const char *path)
{
    struct capstan_session *session = watchers->session;
    const char *slash = strrchr(path, '/');
    char parent[PATH_MAX];
    struct capstan_stat st;
    int rc = capstan_stat(session, path, &st);

    if (rc == 0 && st.type != CAPSTAN_DIRECTORY && slash != NULL) {
        snprintf(parent, sizeof(parent), "%.*s/", (int)(slash - path), path);
        rc = capstan_stat(session, parent, &st);
    }
    while (rc == 0 && (rc = ask_at(watchers, st.ino)) == 0 &&
           st.ino != CAPSTAN_ROOT)
        rc =
            capstan_lookup_at(session, st.ino, "..", CAPSTAN_LOOKUP_QUICK, &st);
    return rc;
}

static int await(struct capstan_session *session, const struct watcher *watcher,
                 unsigned flags, struct commit_status *status)
{
    uint64_t heard_ns = clock_now(clock_real()), beat = 0;

    for (unsigned pause_us = PAUSE_FIRST_US;;
         pause_us += pause_us < PAUSE_MAX_US ? pause_us / 8 : 0) {
        int rc = read_status(session, watcher, status);

        if (rc != 0)
            return rc == -ENODATA ? -ESRCH : rc;
        if ((flags & CAPSTAN_COMMIT_WAIT ? status->safe : status->cut) >
            watcher->begun)
            return 0;
        if (status->failed > watcher->begun)
            return -EIO;
        if (status->beat != beat)
            heard_ns = clock_now(clock_real());
        else if (clock_now(clock_real()) - heard_ns > SILENCE_NS)
            return -ESRCH;
        beat = status->beat;
        usleep(pause_us);
    }
}

int capstan_commit(struct capstan_session *session, const char *path,
                   unsigned flags, uint64_t *number_out)
{
    struct watchers watchers = {.session = session,
                                .request = flags == CAPSTAN_COMMIT_SOON
                                               ? COMMIT_XATTR_SOON
                                               : COMMIT_XATTR_NOW};
    struct commit_status status = {0};
    int rc = flags > CAPSTAN_COMMIT_SOON
                 ? cli_fail(session, -EINVAL, "flags of a commit")
                 : ask_all(&watchers, path);

    if (rc == 0 && watchers.count == 0)
        rc = cli_fail(session, -ENOENT, "export of %s", path);
    for (size_t i = watchers.count;
         rc == 0 && flags != CAPSTAN_COMMIT_SOON && i-- > 0;)
        if ((rc = await(session, &watchers.all[i], flags, &status)) == -EIO ||
            rc == -ESRCH)
            cli_fail(session, rc, "export of %s", path);
    if (rc == 0 && number_out != NULL)
        *number_out = flags == CAPSTAN_COMMIT_WAIT ? status.number : 0;
    free(watchers.all);
    return rc;
}
