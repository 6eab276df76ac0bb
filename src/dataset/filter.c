/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/filter.h"

#include <errno.h>
#include <inttypes.h>
#include <pthread.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "loader/format/span.h"
#include "loader/format/tar.h"
#include "dataset/filter_command.h"

#define JOBS_MAX 1024u
#define QUEUE_BYTES (64u << 20) /* under way, beyond a single sample */

struct filter {
    struct filter_options opts;
    size_t jobs;
    pthread_t threads[JOBS_MAX];
    int sockets[JOBS_MAX]; /* -1: commands */

    pthread_mutex_t lock; /* over all that follows */
    pthread_cond_t has_pending, has_done;
    struct filter_sample *pending, **pending_end;
    size_t started; /* threads that have their number */
    bool is_over, has_failed;
    struct filter_counts counts;
};

struct filter_sample *filter_sample_new(size_t count)
{
    struct filter_sample *sample = calloc(1, sizeof(*sample));

    if (sample != NULL)
        sample->files = calloc(count, sizeof(*sample->files));
    if (sample != NULL && sample->files != NULL) {
        sample->count = count;
        return sample;
    }
    free(sample);
    tool_error("samples", "%s", strerror(ENOMEM));
    return NULL;
}

void filter_sample_free(struct filter_sample *sample)
{
    for (size_t i = 0; sample != NULL && i < sample->count; i++) {
        free(sample->files[i].name);
        free(sample->files[i].data);
    }
    if (sample != NULL)
        free(sample->files);
    free(sample);
}

/* Read those of a sample's files that are not in memory yet. */
static enum filter_verdict read_files(struct filter_sample *sample)
{
    for (size_t i = 0; i < sample->count; i++) {
        struct filter_file *file = &sample->files[i];

        if (file->source == NULL)
            continue;
        file->length = file->source->length;
        file->data = malloc(file->length + 1);
        if (file->data == NULL) {
            tool_error(file->name, "%s", strerror(ENOMEM));
            return FILTER_FAILS;
        }
        if (source_read(file->source, file->data) != 0)
            return FILTER_FAILS;
    }
    return FILTER_KEEPS;
}

static void count(struct filter *filter, const struct filter_sample *sample)
{
    struct filter_counts *counts = &filter->counts;

    counts->dropped += sample->verdict == FILTER_DROPS;
    counts->unmapped += sample->verdict == FILTER_CANNOT;
    if (sample->verdict == FILTER_DROPS)
        counts->dropped_bytes += sample->bytes;
    if (sample->verdict == FILTER_CANNOT)
        counts->unmapped_bytes += sample->bytes;
    filter->has_failed |= sample->verdict == FILTER_FAILS;
}

static enum filter_verdict filter_one(const struct filter *filter,
                                      size_t number,
                                      struct filter_sample *sample)
{
    enum filter_verdict verdict = read_files(sample);

    if (verdict != FILTER_KEEPS)
        return verdict;
    return filter->sockets[number] >= 0
               ? filter_by_process(filter->sockets[number], sample)
               : filter_by_commands(&filter->opts, sample);
}

static void *work(void *argument)
{
    struct filter *filter = argument;
    size_t number;

    pthread_mutex_lock(&filter->lock);
    number = filter->started++;
    while (!filter->is_over || filter->pending != NULL) {
        struct filter_sample *sample = filter->pending;
        bool has_failed = filter->has_failed;

        if (sample == NULL) {
            pthread_cond_wait(&filter->has_pending, &filter->lock);
            continue;
        }
        filter->pending = sample->next_pending;
        if (filter->pending == NULL)
            filter->pending_end = &filter->pending;
        pthread_mutex_unlock(&filter->lock);
        sample->verdict =
            has_failed ? FILTER_FAILS : filter_one(filter, number, sample);
        pthread_mutex_lock(&filter->lock);
        count(filter, sample);
        sample->is_done = true;
        pthread_cond_broadcast(&filter->has_done);
    }
    pthread_mutex_unlock(&filter->lock);
    return NULL;
}

static size_t processors(void)
{
    cpu_set_t set;

    return sched_getaffinity(0, sizeof(set), &set) == 0
               ? (size_t)CPU_COUNT(&set)
               : 1;
}

/* Parse the list of socket descriptors. @return 0, or -1: it is invalid. */
static int take_sockets(struct filter *filter, const char *text)
{
    filter->jobs = 0;
    while (filter->jobs < JOBS_MAX) {
        char *end;
        long number = strtol(text, &end, 10);

        if (end == text || number < 0 || number > INT32_MAX)
            return -1;
        filter->sockets[filter->jobs++] = (int)number;
        if (*end == '\0')
            return 0;
        text = end + 1;
    }
    return -1;
}

int filter_start(const struct filter_options *opts, struct filter **filter_out)
{
    struct filter *filter;
    size_t count = 0;
    int rc = 0;

    *filter_out = NULL;
    if (filter_origin(opts) == 0)
        return 0;
    filter = calloc(1, sizeof(*filter));
    if (filter == NULL)
        return tool_fail_memory("--keep");
    filter->opts = *opts;
    filter->jobs = opts->jobs > 0 ? opts->jobs : processors();
    if (filter->jobs > JOBS_MAX)
        filter->jobs = JOBS_MAX;
    memset(filter->sockets, 0xff, sizeof(filter->sockets));
    filter->pending_end = &filter->pending;
    pthread_mutex_init(&filter->lock, NULL);
    pthread_cond_init(&filter->has_pending, NULL);
    pthread_cond_init(&filter->has_done, NULL);
    if (opts->sockets != NULL && take_sockets(filter, opts->sockets) != 0) {
        tool_error(opts->sockets, "no list of descriptors");
        filter->jobs = 0;
    }
    while (rc == 0 && count < filter->jobs) {
        rc = pthread_create(&filter->threads[count], NULL, work, filter);
        count += rc == 0;
    }
    filter->jobs = count;
    if (count > 0) {
        *filter_out = filter;
        return 0;
    }
    if (rc != 0)
        tool_error("--jobs", "no thread can be started: %s", strerror(rc));
    filter_stop(&filter);
    return -1;
}

struct filter_counts filter_stop(struct filter **filter_p)
{
    struct filter *filter = *filter_p;
    struct filter_counts counts = {.dropped = 0};

    if (filter == NULL)
        return counts;
    pthread_mutex_lock(&filter->lock);
    filter->is_over = true;
    pthread_cond_broadcast(&filter->has_pending);
    pthread_mutex_unlock(&filter->lock);
    for (size_t i = 0; i < filter->jobs; i++)
        pthread_join(filter->threads[i], NULL);
    counts = filter->counts;
    pthread_mutex_destroy(&filter->lock);
    pthread_cond_destroy(&filter->has_pending);
    pthread_cond_destroy(&filter->has_done);
    free(filter);
    *filter_p = NULL;
    return counts;
}

/* Hash the filter's commands. For connected processes hash the time too, since
 * they are new in each run and nothing else is known of them. */
uint64_t filter_origin(const struct filter_options *opts)
{
    const char *texts[] = {opts->keep, opts->map, opts->field};
    uint64_t sum = opts->sockets != NULL ? tool_now_ns() | 1 : 0;

    if (sum == 0 && opts->keep == NULL && opts->map == NULL)
        return 0;
    for (size_t i = 0; i < sizeof(texts) / sizeof(texts[0]); i++) {
        const char *text = texts[i] != NULL ? texts[i] : "";
        uint64_t both[] = {sum, hash_name(i + 1, text, strlen(text))};

        sum = hash_name(1, (const char *)both, sizeof(both));
    }
    return sum | 1;
}

static void say(uint64_t samples, uint64_t bytes, const char *why)
{
    if (samples > 0)
        printf("left out %" PRIu64 " samples, %" PRIu64 " bytes, %s\n", samples,
               bytes, why);
}

void filter_say(const struct filter_counts *counts)
{
    say(counts->dropped, counts->dropped_bytes, "that were not to be kept");
    say(counts->unmapped, counts->unmapped_bytes,
        "for which --map failed or gave nothing");
}

bool filter_has_room(const struct filter_queue *queue, uint64_t bytes)
{
    return queue->count == 0 || (queue->count < 2 * queue->filter->jobs &&
                                 queue->bytes + bytes <= QUEUE_BYTES);
}

void filter_give(struct filter_queue *queue, struct filter_sample *sample)
{
    struct filter *filter = queue->filter;

    if (queue->last != NULL)
        queue->last->next = sample;
    else
        queue->first = sample;
    queue->last = sample;
    queue->count++;
    queue->bytes += sample->bytes;
    pthread_mutex_lock(&filter->lock);
    *filter->pending_end = sample;
    filter->pending_end = &sample->next_pending;
    pthread_cond_signal(&filter->has_pending);
    pthread_mutex_unlock(&filter->lock);
}

struct filter_sample *filter_take(struct filter_queue *queue)
{
    struct filter_sample *sample = queue->first;
    struct filter *filter = queue->filter;

    pthread_mutex_lock(&filter->lock);
    while (!sample->is_done)
        pthread_cond_wait(&filter->has_done, &filter->lock);
    pthread_mutex_unlock(&filter->lock);
    queue->first = sample->next;
    if (queue->first == NULL)
        queue->last = NULL;
    queue->count--;
    queue->bytes -= sample->bytes;
    return sample;
}

void filter_count_empty(struct filter *filter,
                        const struct filter_sample *sample)
{
    pthread_mutex_lock(&filter->lock);
    filter->counts.unmapped++;
    filter->counts.unmapped_bytes += sample->bytes;
    pthread_mutex_unlock(&filter->lock);
}

void filter_queue_fini(struct filter_queue *queue)
{
    while (queue->count > 0)
        filter_sample_free(filter_take(queue));
}

/* Read a sample's bytes from a data file. @return owned, or NULL (printed). */
static char *read_row(struct place_file *data, const struct index *part,
                      const struct index_row *row)
{
    char *memory = calloc(1, row->length + 1u);
    struct spans spans = {.list = NULL};
    int rc = memory != NULL
                 ? spans_add(&spans, part, row, (unsigned char *)memory, 0)
                 : -ENOMEM;

    if (rc != 0)
        tool_error(data->path, "%s", strerror(-rc));
    for (size_t i = 0; rc == 0 && i < spans.count; i++)
        rc = place_read(data, spans.list[i].from, memory + spans.list[i].to,
                        spans.list[i].length);
    spans_fini(&spans);
    if (rc == 0)
        return memory;
    free(memory);
    return NULL;
}

static bool set_file(struct filter_file *file, const struct tar_file *from)
{
    file->name = from->name != NULL ? strndup(from->name, from->name_length)
                                    : strdup(from->header.name);
    file->data = malloc(from->length + 1);
    file->length = from->length;
    if (file->name == NULL || file->data == NULL)
        return false;
    memcpy(file->data, from->data, from->length);
    return true;
}

/* Split a tar sample into its files, and free `bytes`.
 * @return NULL: no memory (printed). */
static struct filter_sample *split(char *bytes, size_t length)
{
    struct filter_sample *sample;
    struct tar_file file;
    size_t at = 0, count = 0;

    while (tar_file_next(bytes, length, &at, &file) == 0)
        count++;
    sample = filter_sample_new(count);
    at = 0;
    for (size_t i = 0; sample != NULL && i < count; i++) {
        tar_file_next(bytes, length, &at, &file);
        if (!set_file(&sample->files[i], &file)) {
            tool_error("samples", "%s", strerror(ENOMEM));
            filter_sample_free(sample);
            sample = NULL;
        }
    }
    free(bytes);
    return sample;
}

static struct filter_sample *load_row(struct place_file *data,
                                      const struct index *part, uint64_t number)
{
    const struct index_row *row = &part->rows[number];
    const struct index_file *file = &part->files[part->nfiles - 1];
    char *bytes = read_row(data, part, row);
    struct filter_sample *sample;

    if (bytes == NULL)
        return NULL;
    if (part->format == INDEX_TAR)
        return split(bytes, row->length);
    sample = filter_sample_new(1);
    if (sample == NULL) {
        free(bytes);
        return NULL;
    }
    sample->files[0].data = bytes;
    sample->files[0].length = row->length;
    if (asprintf(&sample->files[0].name, "%s:%" PRIu64,
                 index_name(part, part->nfiles - 1), number - file->first) >= 0)
        return sample;
    tool_error(data->path, "%s", strerror(ENOMEM));
    sample->files[0].name = NULL;
    filter_sample_free(sample);
    return NULL;
}

int filter_rows(struct filter *filter, struct place_file *data,
                struct index *part, uint64_t first)
{
    struct filter_queue queue = {.filter = filter};
    uint64_t next = first, at = first, kept = first;
    int rc = 0;

    while (rc == 0 && at < part->nrows) {
        struct filter_sample *sample;

        if (next < part->nrows && !tool_interrupted() &&
            filter_has_room(&queue, part->rows[next].length)) {
            sample = load_row(data, part, next);
            if (sample == NULL) {
                rc = -1;
                break;
            }
            sample->bytes = part->rows[next++].length;
            filter_give(&queue, sample);
            continue;
        }
        if (queue.count == 0) {
            rc = -1; /* interrupted */
            break;
        }
        sample = filter_take(&queue);
        if (sample->verdict == FILTER_KEEPS)
            part->rows[kept++] = part->rows[at];
        rc = sample->verdict == FILTER_FAILS ? -1 : 0;
        at++;
        filter_sample_free(sample);
    }
    filter_queue_fini(&queue);
    part->nrows = kept;
    return rc;
}
