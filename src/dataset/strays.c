/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/strays.h"

#include <string.h>
#include <strings.h>

#include "console/tool.h"
#include "dataset/sources.h"

/* An image folder may have one other sample for so many pictures, */
#define PICTURES_A_STRAY 4
/* and so many texts in each directory besides. */
#define TEXTS_A_DIRECTORY 4
/* Beside the classes of another tree. */
#define TEXTS_MAX 16

struct tally {
    size_t pictures, texts, others;
};

struct census {
    struct tally top, below;
    size_t classes;
    bool has_other_class; /* a directory of data that are no pictures */
};

/* The length of a sample's class directory, with its slash; 0: it has none. */
static size_t class_length(const struct strays_sample *sample)
{
    const char *slash = strchr(sample->name, '/');

    return slash != NULL ? (size_t)(slash + 1 - sample->name) : 0;
}

/* True if any component of the name is hidden, as .ipynb_checkpoints is. */
static bool is_hidden(const struct strays_sample *sample)
{
    return sample->name[0] == '.' || strstr(sample->name, "/.") != NULL;
}

static void count_in(struct tally *tally, enum filetype type)
{
    tally->pictures += type == FILETYPE_PICTURE;
    tally->texts += type == FILETYPE_TEXT;
    tally->others += type > FILETYPE_TEXT && type < FILETYPE_PICTURE;
}

static void end_class(struct census *census, struct tally *tally)
{
    census->has_other_class |=
        tally->pictures == 0 && tally->texts + tally->others > 1;
    *tally = (struct tally){.pictures = 0};
}

static struct census census_of(const struct strays_sample *samples,
                               size_t count)
{
    struct census census = {.classes = 0};
    struct tally class = {.pictures = 0};
    const char *last = "";

    for (size_t i = 0; i < count; i++) {
        size_t length = class_length(&samples[i]);

        if (is_hidden(&samples[i]) || sources_is_system(samples[i].name))
            continue;
        count_in(length > 0 ? &census.below : &census.top, samples[i].type);
        if (length == 0)
            continue;
        if (strncmp(last, samples[i].name, length) != 0) {
            end_class(&census, &class);
            census.classes++;
            last = samples[i].name;
        }
        count_in(&class, samples[i].type);
    }
    end_class(&census, &class);
    return census;
}

/* True if the pictures lie in class directories. Otherwise those at the top are
 * the dataset, and it has no classes. */
static bool has_picture_classes(const struct census *census)
{
    size_t below = census->below.pictures;

    return below > 0 && census->top.pictures <= below / PICTURES_A_STRAY + 1;
}

static bool is_image_folder(const struct census *census)
{
    size_t pictures = census->top.pictures + census->below.pictures;
    size_t few = pictures / PICTURES_A_STRAY;

    return pictures > 0 && !census->has_other_class &&
           census->below.others <= few + 1 &&
           census->top.others <= few + 1 + census->classes &&
           census->top.texts + census->below.texts <=
               few + (census->classes + 1) * TEXTS_A_DIRECTORY;
}

static bool is_extension_below(const struct strays_sample *samples,
                               size_t count, const char *name)
{
    const char *extension = filetype_extension(name);

    for (size_t i = 0; i < count; i++)
        if (class_length(&samples[i]) > 0 &&
            strcasecmp(filetype_extension(samples[i].name), extension) == 0)
            return true;
    return false;
}

/* True if the top has only readmes, and a few texts unlike the samples. */
static bool is_top_stray(const struct census *census,
                         const struct strays_sample *samples, size_t count)
{
    const struct tally *top = &census->top, *below = &census->below;

    if (top->pictures + top->others > 0 || top->texts > TEXTS_MAX ||
        top->texts >= below->pictures + below->texts + below->others)
        return false;
    for (size_t i = 0; i < count; i++)
        if (class_length(&samples[i]) == 0 && !is_hidden(&samples[i]) &&
            samples[i].type == FILETYPE_TEXT &&
            is_extension_below(samples, count, samples[i].name))
            return false;
    return true;
}

void strays_mark(struct strays_sample *samples, size_t count,
                 enum strays_select select)
{
    struct census census = census_of(samples, count);
    bool is_pictures = select == STRAYS_PICTURES || is_image_folder(&census);
    bool drops_top = is_pictures ? has_picture_classes(&census)
                                 : is_top_stray(&census, samples, count);

    for (size_t i = 0; i < count; i++) {
        struct strays_sample *sample = &samples[i];

        sample->is_stray = select != STRAYS_ALL &&
                           (sources_is_system(sample->name) ||
                            (drops_top && class_length(sample) == 0) ||
                            (is_pictures && (sample->type != FILETYPE_PICTURE ||
                                             is_hidden(sample))));
    }
}

int strays_parse(const char *text, enum strays_select *select_out)
{
    static const char *const names[] = {[STRAYS_AUTO] = "auto",
                                        [STRAYS_PICTURES] = "pictures",
                                        [STRAYS_ALL] = "all"};

    for (int i = STRAYS_AUTO; i <= STRAYS_ALL; i++)
        if (text == NULL || strcmp(text, names[i]) == 0) {
            *select_out = (enum strays_select)i;
            return 0;
        }
    return tool_fail("--select", "'%s' is none of auto, pictures, all", text);
}
