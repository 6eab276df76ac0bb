/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Infers the possible types of a CSV column from its cells. capstan/_rows.py
 * can parse every cell that is accepted here.
 */
#include "loader/format/convert.h"

#include <string.h>
#include <strings.h>

#define DIGITS_MAX 1000 /* Python refuses to parse much longer integers */

struct text {
    const char *at, *end;
};

static bool take(struct text *text, char wanted)
{
    bool is_there = text->at < text->end && *text->at == wanted;

    text->at += is_there;
    return is_there;
}

static bool take_sign(struct text *text)
{
    return take(text, '-') || take(text, '+');
}

/* Skip digits. @return how many. */
static size_t take_digits(struct text *text)
{
    const char *begin = text->at;

    while (text->at < text->end && *text->at >= '0' && *text->at <= '9')
        text->at++;
    return (size_t)(text->at - begin);
}

static bool is_word(struct text text, const char *word)
{
    size_t length = strlen(word);

    return (size_t)(text.end - text.at) == length &&
           strncasecmp(text.at, word, length) == 0;
}

/* Take a separator of thousands. @return one of ",.' " for its sort, or 0. */
static char take_separator(struct text *text)
{
    /* THOUSANDS of capstan/_rows.py has them too. */
    static const char *const spellings[] = {
        ",,", "..", "''", "'\xe2\x80\x99", "  ", " \xc2\xa0", " \xe2\x80\xaf"};

    for (size_t i = 0; i < sizeof(spellings) / sizeof(*spellings); i++) {
        size_t length = strlen(spellings[i] + 1);

        if ((size_t)(text->end - text->at) >= length &&
            memcmp(text->at, spellings[i] + 1, length) == 0) {
            text->at += length;
            return spellings[i][0];
        }
    }
    return 0;
}

/* The kinds of a number whose digits are in groups, as 1,250.25 or 12,50,000.
 * @param separator_out  its sort. @return 0: the cell is no such number. */
static unsigned grouped_kinds(struct text text, char *separator_out)
{
    unsigned kinds = CELL_INT | CELL_FLOAT | CELL_FLOAT_COMMA;
    size_t digits;
    char separator;

    take_sign(&text);
    if (text.end - text.at > DIGITS_MAX || take(&text, '0') ||
        (digits = take_digits(&text)) == 0 || digits > 3 ||
        (separator = take_separator(&text)) == 0)
        return 0;
    for (struct text next; (digits = take_digits(&text)) == 3 ||
                           (digits == 2 && separator == ',');
         text = next) {
        next = text;
        if (take_separator(&next) != separator)
            break;
    }
    if (digits != 3)
        return 0;
    if (take(&text, '.'))
        kinds = CELL_FLOAT;
    else if (take(&text, ','))
        kinds = CELL_FLOAT_COMMA;
    take_digits(&text);
    *separator_out = separator;
    return text.at == text.end ? kinds : 0;
}

static unsigned number_kinds(struct text text)
{
    unsigned kinds = CELL_INT | CELL_FLOAT | CELL_FLOAT_COMMA;
    size_t digits;

    take_sign(&text);
    if (is_word(text, "nan") || is_word(text, "inf") ||
        is_word(text, "infinity"))
        return CELL_FLOAT | CELL_FLOAT_COMMA;
    digits = take_digits(&text);
    if (digits > DIGITS_MAX || (digits > 1 && *(text.at - digits) == '0'))
        return 0; /* 007 is a code */
    if (take(&text, '.'))
        kinds = CELL_FLOAT;
    else if (take(&text, ','))
        kinds = CELL_FLOAT_COMMA;
    if (digits + take_digits(&text) == 0)
        return 0;
    if (take(&text, 'e') || take(&text, 'E')) {
        take_sign(&text);
        digits = take_digits(&text);
        /* 12e4567 is a digest. */
        kinds &= digits > 0 && digits <= 3 ? ~(unsigned)CELL_INT : 0;
    }
    return text.at == text.end ? kinds : 0;
}

/* Take a number of two digits. @return -1: there is none below `limit`. */
static int take_pair(struct text *text, int limit)
{
    struct text pair = {text->at, text->at + 2 * (text->end - text->at >= 2)};
    int value;

    if (take_digits(&pair) != 2)
        return -1;
    value = (text->at[0] - '0') * 10 + text->at[1] - '0';
    text->at += 2;
    return value < limit ? value : -1;
}

static bool take_date(struct text *text)
{
    static const int days[] = {31, 28, 31, 30, 31, 30, 31, 31, 30, 31, 30, 31};
    int century = take_pair(text, 100), year = take_pair(text, 100);
    int month = take(text, '-') ? take_pair(text, 13) : -1;
    int day = take(text, '-') ? take_pair(text, 32) : -1;
    bool is_leap = (year != 0 ? year : century) % 4 == 0;

    return century >= 0 && year >= 0 && century + year > 0 && month > 0 &&
           day > 0 && day <= days[month - 1] + (month == 2 && is_leap);
}

static bool take_time(struct text *text)
{
    size_t digits;

    if (take_pair(text, 24) < 0 || !take(text, ':') || take_pair(text, 60) < 0)
        return false;
    if (!take(text, ':'))
        return true;
    if (take_pair(text, 60) < 0)
        return false;
    digits = take(text, '.') ? take_digits(text) : 1;
    return digits > 0 && digits <= 9;
}

static bool take_zone(struct text *text)
{
    if (take(text, 'Z'))
        return true;
    if (!take_sign(text) || take_pair(text, 24) < 0)
        return false;
    if (text->at == text->end)
        return true;
    take(text, ':');
    return take_pair(text, 60) >= 0;
}

static unsigned moment_kinds(struct text text)
{
    if (!take_date(&text))
        return 0;
    if (text.at == text.end)
        return CELL_DATE | CELL_TIMESTAMP;
    if ((!take(&text, 'T') && !take(&text, ' ')) || !take_time(&text))
        return 0;
    if (text.at == text.end)
        return CELL_TIMESTAMP;
    return take_zone(&text) && text.at == text.end ? CELL_TIMESTAMP_ZONE : 0;
}

static bool is_null(struct text text, const char *const *nulls)
{
    size_t length = (size_t)(text.end - text.at);

    for (; *nulls != NULL; nulls++)
        if (strlen(*nulls) == length && memcmp(*nulls, text.at, length) == 0)
            return true;
    return false;
}

static enum convert_form form_of_number(unsigned kinds)
{
    return (kinds & CELL_INT) != 0     ? FORM_WHOLE
           : kinds == CELL_FLOAT_COMMA ? FORM_COMMA
           : kinds == CELL_FLOAT       ? FORM_POINT
                                       : FORM_WHOLE; /* 1e3, inf */
}

static bool is_code(struct text text)
{
    return take(&text, '0') && take_digits(&text) > 0 && text.at == text.end;
}

/* @param form_out  is left alone for a null. @return the kinds that fit. */
static unsigned classify(struct text text, const char *const *nulls,
                         char thousands, enum convert_form *form_out)
{
    unsigned plain = number_kinds(text), grouped = 0, other;
    char separator = 0;

    if ((plain & CELL_INT) == 0)
        grouped = grouped_kinds(text, &separator);
    if (grouped != 0 && separator == thousands) {
        *form_out = form_of_number(grouped);
        return grouped;
    }
    if (plain != 0) {
        *form_out = grouped != 0 && separator == '.' ? FORM_POINT_3
                                                     : form_of_number(plain);
        return plain;
    }
    other = is_word(text, "true") || is_word(text, "false")
                ? CELL_BOOL
                : moment_kinds(text);
    if (other == 0 && is_null(text, nulls))
        return ~0u;
    *form_out = grouped != 0    ? FORM_GROUPED
                : is_code(text) ? FORM_CODE
                                : FORM_WORD;
    return other;
}

void capstan_convert_tally(const struct convert_segment *cells, uint64_t count,
                           const char *const *nulls, char thousands,
                           struct convert_tally *tally)
{
    for (uint64_t i = 0; i < count; i++) {
        struct text text = {(const char *)cells->data + cells->begins[i],
                            (const char *)cells->data + cells->ends[i]};
        enum convert_form form = FORMS;

        if (tally->kinds == 0 && tally->counts[FORM_WORD] > CONVERT_WORDS_MAX)
            return;
        while (take(&text, ' '))
            continue;
        while (text.at < text.end && text.end[-1] == ' ')
            text.end--;
        tally->kinds &= classify(text, nulls, thousands, &form);
        if (form != FORMS && tally->counts[form]++ == 0)
            tally->firsts[form] = i;
    }
}
