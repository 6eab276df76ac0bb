/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Random calls of stdio on two files, of which the second is local. Results, errors,
 * positions and contents must be equal.
 *
 *     streams_model FILE LOCAL-FILE FIRST-SEED SEEDS [planted]
 *
 * The calls keep to C's rules, so the size of a buffer does not show. The planted fault
 * starts appending streams at the first byte.
 */
#include "base/rng.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdio_ext.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
#include <wchar.h>

constexpr int STEPS = 150;
constexpr size_t LENGTH_MAX = 150000; /* more than two buffers */

struct side {
    const char *path;
    bool is_planted;
    struct rng rng; /* both sides draw the same numbers */
    FILE *stream;
    enum { AT_REST, READING, WRITING } direction;
};

/* @return a digest of what the calls have given. */
typedef long step_fn(struct side *side);

static char bytes[LENGTH_MAX];

static size_t draw(struct side *side, size_t count)
{
    return rng_below(&side->rng, count);
}

static size_t draw_length(struct side *side)
{
    return draw(side, draw(side, 8) == 0 ? LENGTH_MAX : 100);
}

static const char *draw_mode(struct side *side)
{
    static const char *const modes[] = {"r",  "r+", "w",   "w+", "a",  "a+",
                                        "ab", "ae", "r+b", "wx", "a+", "q"};

    return modes[draw(side, sizeof(modes) / sizeof(*modes))];
}

static long digest(long sum, const char *data, size_t len)
{
    for (size_t i = 0; i < len; i++)
        sum = (sum * 31 + (unsigned char)data[i]) % 1000000007;
    return sum;
}

static long or_errno(long rc)
{
    return rc < 0 ? -errno : rc;
}

/* Close the stream, and read the file without stdio. */
static long end_stream(struct side *side)
{
    long sum = side->stream != NULL ? fclose(side->stream) : 0;
    int fd = open(side->path, O_RDONLY);
    ssize_t len;

    side->stream = NULL;
    while ((len = read(fd, bytes, sizeof(bytes))) > 0)
        sum = digest(sum + 1, bytes, (size_t)len);
    close(fd);
    return sum;
}

static long begin_stream(struct side *side, FILE *stream, const char *mode)
{
    static const int kinds[] = {_IONBF, _IOLBF};
    size_t kind = draw(side, 12);

    side->stream = stream;
    side->direction = AT_REST;
    if (stream == NULL)
        return -errno;
    if (side->is_planted && *mode == 'a')
        rewind(stream);
    if (kind < 2)
        setvbuf(stream, NULL, kinds[kind], 0);
    return ftell(stream);
}

static long by_fopen(struct side *side)
{
    const char *mode = draw_mode(side);
    long sum = end_stream(side);

    return sum + begin_stream(side, fopen(side->path, mode), mode);
}

static long by_fdopen(struct side *side)
{
    const char *mode = draw_mode(side);
    int flags =
        (int)draw(side, 3) | (*mode == 'a' && draw(side, 2) ? O_APPEND : 0);
    long sum = end_stream(side);
    int fd = open(side->path, flags | O_CREAT, 0600);

    lseek(fd, (off_t)draw(side, 20), SEEK_SET);
    sum += begin_stream(side, fdopen(fd, mode), mode);
    if (side->stream == NULL)
        close(fd);
    return sum;
}

static long by_freopen(struct side *side)
{
    const char *mode = draw_mode(side), *path = side->path;
    FILE *stream = side->stream;
    size_t way = draw(side, 3);
    long sum;

    if (way == 0 && strcmp(mode, "wx") != 0)
        path = NULL;
    if (way == 1 && (stream = freopen("/dev/null", "r", stream)) == NULL)
        abort();
    if (way == 2 &&
        draw(side, 2) == 0) { /* a stream that began as a local one */
        fclose(stream);
        stream = fopen("/dev/null", "w");
    }
    sum = begin_stream(side, freopen(path, mode, stream), mode);
    if (side->stream == NULL)
        fclose(stream);
    else if (strchr(mode, 'e') ==
             NULL) /* glibc 2.36 keeps the earlier mode's "e" */
        fcntl(fileno(stream), F_SETFD, 0);
    return sum;
}

/* C asks for a seek between reads and writes. @return the stream. */
static FILE *turn(struct side *side, bool is_writing)
{
    if (side->direction == (is_writing ? READING : WRITING))
        fseek(side->stream, 0, SEEK_CUR);
    side->direction = is_writing ? WRITING : READING;
    return side->stream;
}

static long pass_wide(FILE *stream, size_t number)
{
    if (__fwritable(stream))
        return fwprintf(stream, L"%zu\n", number);
    return fgetwc(stream);
}

/* A stream of its own: glibc's seeks and freopen() are faulty with wide characters. */
static long wide(struct side *side)
{
    long sum = by_fopen(side);

    for (size_t i = draw(side, 50); side->stream != NULL && i > 0; i--)
        sum += pass_wide(side->stream, i);
    return sum + end_stream(side);
}

static long put(struct side *side)
{
    size_t len = draw_length(side);

    if (len % 3 == 0)
        return or_errno(fprintf(turn(side, true), "%zu\n", len));
    for (size_t i = 0; i < len; i++)
        bytes[i] = (char)(i % 1021 == 40 ? '\n' : 'a' + (i + len) % 26);
    return (long)fwrite(bytes, 1, len, turn(side, true));
}

static long get(struct side *side)
{
    size_t len = draw_length(side);
    FILE *stream = turn(side, false);
    int byte;

    if (len % 4 == 0 ||
        !__freadable(stream)) /* a long read would not check that */
        return (byte = fgetc(stream)) == EOF ? EOF : ungetc(byte, stream);
    if (len % 4 == 1)
        return fgets(bytes, (int)len + 1, stream) != NULL
                   ? digest(0, bytes, strlen(bytes))
                   : EOF;
    len = fread(bytes, 1, len, stream);
    return digest((long)len, bytes, len);
}

static long seek(struct side *side)
{
    long offset = (long)draw_length(side) - 30;
    int whence = (int)draw(side, 3);

    fseek(side->stream, 0, SEEK_CUR); /* also if the next one fails */
    side->direction = AT_REST;
    return or_errno(fseek(side->stream, offset, whence));
}

static long tell(struct side *side)
{
    return or_errno(ftell(side->stream));
}

static long indicators(struct side *side)
{
    long both = 2 * (feof(side->stream) != 0) + (ferror(side->stream) != 0);

    clearerr(side->stream);
    return both;
}

static long descriptor(struct side *side)
{
    int fd = fileno(side->stream);
    long flags = fcntl(fd, F_GETFL) & (O_ACCMODE | O_APPEND);

    flags = 2 * flags + fcntl(fd, F_GETFD);
    if (side->direction != WRITING || !__fwritable(side->stream))
        return flags;
    return fflush(side->stream) + flags + 4096 * lseek(fd, 0, SEEK_CUR);
}

static const struct {
    const char *name;
    step_fn *run;
} steps[] = {
#define STEP(name) {#name, name}
    STEP(by_fopen),   STEP(by_fdopen),  STEP(by_freopen), STEP(put),
    STEP(put),        STEP(put),        STEP(get),        STEP(get),
    STEP(get),        STEP(seek),       STEP(tell),       STEP(tell),
    STEP(descriptor), STEP(indicators), STEP(wide),
};

static bool agree(struct side sides[2], unsigned long seed)
{
    struct rng rng = {seed};

    for (int i = 0; i < 2; i++) {
        unlink(sides[i].path);
        rng_init(&sides[i].rng, ~seed);
    }
    for (int count = 0; count < STEPS; count++) {
        size_t step = rng_below(
            &rng, sides[1].stream != NULL ? sizeof(steps) / sizeof(*steps) : 2);
        long ours = steps[step].run(&sides[0]),
             local = steps[step].run(&sides[1]);

        if (ours != local) {
            printf("seed %lu, step %d, %s: %ld, not %ld\n", seed, count,
                   steps[step].name, ours, local);
            return false;
        }
    }
    if (end_stream(&sides[0]) == end_stream(&sides[1]))
        return true;
    printf("seed %lu: the contents differ\n", seed);
    return false;
}

int main(int argc, char **argv)
{
    struct side sides[2] = {};
    unsigned long first;

    if (argc < 5)
        return 2;
    sides[0] = (struct side){.path = argv[1], .is_planted = argc > 5};
    sides[1].path = argv[2];
    first = strtoul(argv[3], NULL, 10);
    for (unsigned long i = 0; i < strtoul(argv[4], NULL, 10); i++)
        if (!agree(sides, first + i))
            return 1;
    return 0;
}
