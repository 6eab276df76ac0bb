/* SPDX-License-Identifier: BSD-3-Clause */
#include "loader/format/splits.h"

#include <string.h>
#include <strings.h>

#define DIGITS "0123456789"

enum kind { TRAIN, TEST, VALIDATION, KINDS };

/* The first ones are the usual names of the kinds. */
static const struct word {
    const char *text;
    enum kind kind;
} words[] = {{"train", TRAIN},           {"test", TEST},
             {"validation", VALIDATION}, {"training", TRAIN},
             {"testing", TEST},          {"eval", TEST},
             {"evaluation", TEST},       {"valid", VALIDATION},
             {"val", VALIDATION},        {"dev", VALIDATION}};

/* The words of splits in a text. */
struct found {
    const struct word *first, *last;
    unsigned kinds; /* a bit for each */
};

/* The facts about all paths on which the split of one depends. */
struct layout {
    unsigned kinds_above; /* in directories' names */
    bool has_split_stems; /* the stems of numbered files are splits */
};

static const struct word *word_of(const char *text, size_t length)
{
    for (size_t i = 0; i < sizeof(words) / sizeof(*words); i++)
        if (strlen(words[i].text) == length &&
            strncasecmp(words[i].text, text, length) == 0)
            return &words[i];
    return nullptr;
}

static const struct word *lower_word_of(const char *text, size_t length)
{
    const struct word *word = word_of(text, length);

    return word != nullptr && memcmp(word->text, text, length) == 0 ? word
                                                                    : nullptr;
}

static bool is_lower(char c)
{
    return c >= 'a' && c <= 'z';
}

static bool is_upper(char c)
{
    return c >= 'A' && c <= 'Z';
}

/* The length without the ending of "trainset" or "testdata". */
static size_t without_ending(const char *text, size_t length)
{
    if (length > 3 && strncasecmp(text + length - 3, "set", 3) == 0)
        return length - 3;
    if (length > 4 && strncasecmp(text + length - 4, "data", 4) == 0)
        return length - 4;
    return length;
}

static void add(struct found *found, const struct word *word)
{
    if (word == nullptr)
        return;
    if (found->first == nullptr)
        found->first = word;
    found->last = word;
    found->kinds |= 1u << word->kind;
}

/* Add the words of a text. A capital behind a small letter begins a word. */
static void add_words(struct found *found, const char *at, const char *end)
{
    while (at < end) {
        const char *begin = at;

        while (at < end && is_upper(*at))
            at++;
        while (at < end && is_lower(*at))
            at++;
        if (at == begin)
            at++;
        else
            add(found,
                word_of(begin, without_ending(begin, (size_t)(at - begin))));
    }
}

/* Where STEM ends in STEM-00000-of-00002; NULL: the name has another form. */
static const char *stem_end(const char *base)
{
    const char *end = nullptr;

    for (const char *at = base; (at = strpbrk(at, "-.")) != nullptr; at++)
        if (strspn(at + 1, DIGITS) == 5 && strncmp(at + 6, "-of-", 4) == 0 &&
            strspn(at + 10, DIGITS) == 5)
            end = at;
    return end;
}

static bool has_component(const char *path, const char *name)
{
    for (size_t length; *path != '\0'; path += length + (path[length] == '/')) {
        length = strcspn(path, "/");
        if (length == strlen(name) && memcmp(path, name, length) == 0)
            return true;
    }
    return false;
}

static bool is_in_data(const char *path, const char *base)
{
    return (base - path == 5 || (base - path > 5 && base[-6] == '/')) &&
           memcmp(base - 5, "data/", 5) == 0;
}

static void survey(struct layout *layout, const char *path)
{
    const char *base = basename(path), *end = stem_end(base);
    struct found above = {}, stem = {};

    add_words(&above, path, base);
    layout->kinds_above |= above.kinds;
    if (end == nullptr)
        return;
    add_words(&stem, base, end);
    layout->has_split_stems |=
        lower_word_of(base, (size_t)(end - base)) != nullptr ||
        (stem.kinds != 0 && is_in_data(path, base));
}

static struct split split_named(const char *name)
{
    return (struct split){.name = name, .length = strlen(name)};
}

/* A path's split, as the path spells it. */
static struct split spelled_split(const struct layout *layout, const char *path)
{
    const char *base = basename(path), *end = stem_end(base);
    const struct word *word;
    struct found found = {};
    struct split split;

    add_words(&found, path, base);
    if (found.first != nullptr &&
        (__builtin_popcount(layout->kinds_above) > 1 ||
         has_component(path, found.first->text))) {
        /* The directories decide. */
    } else if (!layout->has_split_stems || end == nullptr) {
        add_words(&found, base, base + strlen(base));
    } else if ((word = lower_word_of(base, (size_t)(end - base))) != nullptr) {
        add(&found, word);
    } else {
        return (struct split){base, (size_t)(end - base),
                              found.first != nullptr ? found.first->text
                                                     : nullptr};
    }
    split = split_named(found.last != nullptr ? found.last->text : "");
    if (__builtin_popcount(found.kinds) > 1)
        split.rival = found.first->text;
    return split;
}

void capstan_convert_splits(const char *const *paths, size_t count,
                            struct split *splits_out)
{
    struct layout layout = {};
    unsigned spellings[KINDS] = {}; /* a bit for each word */
    bool has_named = false;

    for (size_t i = 0; i < count; i++)
        survey(&layout, paths[i]);
    for (size_t i = 0; i < count; i++) {
        struct split split = splits_out[i] = spelled_split(&layout, paths[i]);
        const struct word *word = lower_word_of(split.name, split.length);

        has_named |= split.length > 0;
        if (word != nullptr)
            spellings[word->kind] |= 1u << (word - words);
    }
    for (size_t i = 0; has_named && i < count; i++) {
        struct split *split = &splits_out[i];
        const struct word *word = lower_word_of(split->name, split->length);

        if (split->length == 0)
            *split = split_named("other");
        else if (word != nullptr && split->rival == nullptr &&
                 __builtin_popcount(spellings[word->kind]) == 1)
            *split = split_named(words[word->kind].text);
    }
}

struct split splits_of_path(const char *path)
{
    struct split split;

    capstan_convert_splits(&path, 1, &split);
    return split;
}

bool splits_is_named(const struct split *split, const char *name)
{
    return strlen(name) == split->length &&
           memcmp(name, split->name, split->length) == 0;
}

bool splits_is_word(const char *text, size_t length)
{
    return word_of(text, length) != nullptr;
}

bool splits_has_word(const char *text, size_t length)
{
    struct found found = {};

    add_words(&found, text, text + length);
    return found.kinds != 0;
}
