/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The most that a mount can do: a FUSE file system with one file, `file`, that
 * answers from its memory.
 *
 *   fuse_alone [-o OPTIONS] DIRECTORY
 */
#define FUSE_USE_VERSION 35
#include <errno.h>
#include <fuse_lowlevel.h>
#include <string.h>

static char bytes[1 << 20];

static struct stat attributes(fuse_ino_t ino)
{
    return (struct stat){.st_ino = ino,
                         .st_mode = ino == 1 ? S_IFDIR | 0755 : S_IFREG | 0644,
                         .st_nlink = 1,
                         .st_size = 512 << 20};
}

static void look_up(fuse_req_t request, fuse_ino_t parent, const char *name)
{
    if (strcmp(name, "file") == 0)
        fuse_reply_entry(request, &(struct fuse_entry_param){
                                      .ino = 2, .attr = attributes(2)});
    else
        fuse_reply_err(request, ENOENT);
}

static void get_attributes(fuse_req_t request, fuse_ino_t ino,
                           struct fuse_file_info *file)
{
    struct stat status = attributes(ino);
    fuse_reply_attr(request, &status, 60);
}

static void read_bytes(fuse_req_t request, fuse_ino_t ino, size_t size,
                       off_t at, struct fuse_file_info *file)
{
    fuse_reply_buf(request, bytes, size);
}

static void begin(void *data, struct fuse_conn_info *connection)
{
    connection->max_background = 256;
}

int main(int count, char **words)
{
    struct fuse_lowlevel_ops ops = {.init = begin,
                                    .lookup = look_up,
                                    .getattr = get_attributes,
                                    .read = read_bytes};
    struct fuse_args arguments = FUSE_ARGS_INIT(count - 1, words);
    struct fuse_session *session =
        fuse_session_new(&arguments, &ops, sizeof ops, NULL);

    return fuse_session_mount(session, words[count - 1]) || fuse_daemonize(0) ||
           fuse_session_loop(session);
}
