/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * A table of tests; the parser makes nodes of them, in an array as long as the
 * command line, and links them by index. What is no test but an option of the
 * whole search (-maxdepth, -print0) is a test that is always true.
 */
#include "transfer/trees/find_expr.h"

#include <ctype.h>
#include <errno.h>
#include <fnmatch.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "console/tool.h"

#define NEST_MAX 64
#define NS_PER_SEC 1000000000ull

enum node_kind { NODE_TEST, NODE_NOT, NODE_AND, NODE_OR };

/* What a test looks at. */
enum subject {
    NOTHING, NAME, INAME, PATH, TYPE, SIZE, EMPTY,
    DAYS, MINUTES, UID, GID, LINKS, INUM
};

/* A number as find takes it: more than, less than or exactly. */
struct bound {
    char sign; /* '+', '-' or 0 */
    uint64_t value;
    uint64_t unit;
};

struct test;

struct find_node {
    enum node_kind kind;
    int left, right; /* of NOT: left */
    const struct test *test;
    const char *text;
    struct bound bound;
};

struct test {
    const char *name;
    const char *argument; /* NULL: none */
    const char *help;
    /* Read the argument; NULL: any will do. @return 0 or -1. */
    int (*read)(struct find_expr *expr, struct find_node *node);
    enum subject subject;
    bool is_whole_needed; /* of attributes that a listing may not have */
};

/* --- arguments ------------------------------------------------------------ */

static int read_number(const char *text, uint64_t *value_out, char **end_out)
{
    errno = 0;
    *value_out = strtoull(text, end_out, 10);
    return *text >= '0' && *text <= '9' && errno == 0 ? 0 : -1;
}

static int read_bound(struct find_expr *expr, struct find_node *node)
{
    const char *text = node->text;
    char *end;

    node->bound.unit = 1;
    if (*text == '+' || *text == '-')
        node->bound.sign = *text++;
    return read_number(text, &node->bound.value, &end) == 0 && *end == '\0'
               ? 0
               : -1;
}

/* Also 0x and hexadecimal digits, in which messages name an inode. */
static int read_inum(struct find_expr *expr, struct find_node *node)
{
    const char *digits = node->text + strspn(node->text, "+-");
    char *end;

    if (read_bound(expr, node) == 0)
        return 0;
    if (digits - node->text > 1 || strncmp(digits, "0x", 2) != 0 ||
        !isxdigit((unsigned char)digits[2]))
        return -1;
    errno = 0;
    node->bound.value = strtoull(digits, &end, 16);
    return errno == 0 && *end == '\0' ? 0 : -1;
}

static int read_size(struct find_expr *expr, struct find_node *node)
{
    static const char letters[] = "bckMG";
    static const uint64_t units[] = {512, 1, 1u << 10, 1u << 20, 1u << 30};
    const char *text = node->text, *unit = letters;
    char *end;

    if (*text == '+' || *text == '-')
        node->bound.sign = *text++;
    if (read_number(text, &node->bound.value, &end) != 0)
        return -1;
    if (*end != '\0')
        unit = strchr(letters, *end++);
    if (unit == NULL || *end != '\0')
        return -1;
    node->bound.unit = units[unit - letters];
    return 0;
}

static int read_type(struct find_expr *expr, struct find_node *node)
{
    return strlen(node->text) == 1 && strchr("fdlpscb", node->text[0]) != NULL
               ? 0
               : -1;
}

static int read_depth(const char *text, unsigned *depth_out)
{
    uint64_t value;
    char *end;

    if (read_number(text, &value, &end) != 0 || *end != '\0' ||
        value > UINT_MAX)
        return -1;
    *depth_out = (unsigned)value;
    return 0;
}

static int read_depth_max(struct find_expr *expr, struct find_node *node)
{
    return read_depth(node->text, &expr->depth_max);
}

static int read_depth_min(struct find_expr *expr, struct find_node *node)
{
    return read_depth(node->text, &expr->depth_min);
}

static int read_print0(struct find_expr *expr, struct find_node *node)
{
    expr->is_print0 = true;
    return 0;
}

/* --- tests ---------------------------------------------------------------- */

static bool is_within(const struct bound *bound, uint64_t value)
{
    if (bound->sign == '+')
        return value > bound->value;
    return bound->sign == '-' ? value < bound->value : value == bound->value;
}

static uint64_t age_sec(const struct find_expr *expr,
                        const struct capstan_stat *st)
{
    int64_t now = (int64_t)expr->now_ns, then = st->mtime_ns;

    return now > then ? ((uint64_t)now - (uint64_t)then) / NS_PER_SEC : 0;
}

static bool passes(const struct find_expr *expr, const struct find_node *node,
                   const struct walk_entry *entry)
{
    static const char letters[] = {
        [CAPSTAN_FILE] = 'f',    [CAPSTAN_DIRECTORY] = 'd',
        [CAPSTAN_SYMLINK] = 'l', [CAPSTAN_FIFO] = 'p',
        [CAPSTAN_SOCKET] = 's',  [CAPSTAN_CHAR] = 'c',
        [CAPSTAN_BLOCK] = 'b'};
    const struct capstan_stat *st = entry->stat;
    const struct bound *bound = &node->bound;

    switch (node->test->subject) {
    case NOTHING:
        break;
    case NAME:
        return fnmatch(node->text, entry->name, 0) == 0;
    case INAME:
        return fnmatch(node->text, entry->name, FNM_CASEFOLD) == 0;
    case PATH:
        return fnmatch(node->text, entry->path, 0) == 0;
    case TYPE:
        return letters[st->type] == node->text[0];
    case SIZE: /* in begun units */
        return is_within(bound, st->size / bound->unit +
                                    (st->size % bound->unit != 0));
    case EMPTY:
        return st->type == CAPSTAN_FILE && st->size == 0;
    case DAYS:
        return is_within(bound, age_sec(expr, st) / 86400);
    case MINUTES:
        return is_within(bound, age_sec(expr, st) / 60);
    case UID:
        return is_within(bound, st->uid);
    case GID:
        return is_within(bound, st->gid);
    case LINKS:
        return is_within(bound, st->nlink);
    case INUM:
        return is_within(bound, st->ino);
    }
    return true;
}

static const struct test known[] = {
    {"-name", "PATTERN", "the base name matches a shell pattern", NULL, NAME,
     false},
    {"-iname", "PATTERN", "like -name, but case-insensitive", NULL,
     INAME, false},
    {"-path", "PATTERN", "the whole path matches", NULL, PATH, false},
    {"-type", "LETTER", "f, d, l, p, s, c or b", read_type, TYPE, false},
    {"-size", "[+-]N[ckMG]", "size, rounded up; the default unit is 512 bytes",
     read_size, SIZE, true},
    {"-empty", NULL, "the file is empty", NULL, EMPTY, true},
    {"-mtime", "[+-]N", "days since it was written", read_bound, DAYS, true},
    {"-mmin", "[+-]N", "minutes since it was written", read_bound, MINUTES,
     true},
    {"-uid", "[+-]N", "owner", read_bound, UID, true},
    {"-gid", "[+-]N", "group", read_bound, GID, true},
    {"-links", "[+-]N", "number of hard links", read_bound, LINKS, true},
    {"-inum", "[+-]N", "inode number; 0xN, as `capstan scrub` has it",
     read_inum, INUM, false},
    {"-maxdepth", "N", "descend at most N levels", read_depth_max, NOTHING, false},
    {"-mindepth", "N", "skip the first N levels", read_depth_min, NOTHING,
     false},
    {"-print", NULL, "print each path (the default)", NULL, NOTHING, false},
    {"-print0", NULL, "end each path with a NUL", read_print0, NOTHING, false},
};
#define TESTS (sizeof(known) / sizeof(known[0]))

void find_expr_help(void)
{
    puts("\nTests, all of which must hold; -o, ! and ( ) join them:");
    for (size_t i = 0; i < TESTS; i++)
        printf("  %-10s %-13s %s\n", known[i].name,
               known[i].argument != NULL ? known[i].argument : "",
               known[i].help);
}

/* --- parser --------------------------------------------------------------- */

struct parser {
    struct find_expr *expr;
    char **words;
    int count;
    int at;
    unsigned nested;
};

static int parse_or(struct parser *parser);

static const char *word(const struct parser *parser)
{
    return parser->at < parser->count ? parser->words[parser->at] : "";
}

static bool is_word(const struct parser *parser, const char *text)
{
    return strcmp(word(parser), text) == 0;
}

/* Room there is: each word makes at most two nodes. @return its index. */
static int node(struct parser *parser, enum node_kind kind, int left, int right)
{
    struct find_expr *expr = parser->expr;

    expr->nodes[expr->count] =
        (struct find_node){.kind = kind, .left = left, .right = right};
    return (int)expr->count++;
}

static int wrong(const struct parser *parser, const char *cause)
{
    return tool_fail(parser->at < parser->count ? word(parser) : "find", "%s",
                     cause);
}

static int parse_test(struct parser *parser)
{
    const struct test *test = known;
    int made;

    while (test < known + TESTS && !is_word(parser, test->name))
        test++;
    if (test == known + TESTS)
        return wrong(parser, "no such test; see 'capstan find --help'");
    made = node(parser, NODE_TEST, -1, -1);
    parser->expr->nodes[made].test = test;
    parser->expr->is_whole_needed |= test->is_whole_needed;
    if (test->argument != NULL) {
        if (parser->at + 1 >= parser->count)
            return wrong(parser, "an argument is missing");
        parser->at++;
        parser->expr->nodes[made].text = word(parser);
    }
    if (test->read != NULL &&
        test->read(parser->expr, &parser->expr->nodes[made]) != 0)
        return wrong(parser, "is no argument for this test");
    parser->at++;
    return made;
}

static int parse_factor(struct parser *parser)
{
    int inner = -1;

    if (parser->at >= parser->count)
        return wrong(parser, "a test is missing at the end");
    if (++parser->nested > NEST_MAX)
        return wrong(parser, "too deep");
    if (is_word(parser, "!") || is_word(parser, "-not")) {
        parser->at++;
        inner = parse_factor(parser);
        if (inner >= 0)
            inner = node(parser, NODE_NOT, inner, -1);
    } else if (is_word(parser, "(")) {
        parser->at++;
        inner = parse_or(parser);
        if (inner >= 0 && !is_word(parser, ")"))
            return wrong(parser, "')' is missing");
        parser->at++;
    } else {
        inner = parse_test(parser);
    }
    parser->nested--;
    return inner;
}

static int parse_and(struct parser *parser)
{
    int left = parse_factor(parser);

    while (left >= 0 && parser->at < parser->count && !is_word(parser, "-o") &&
           !is_word(parser, ")")) {
        int right;

        if (is_word(parser, "-a"))
            parser->at++;
        right = parse_factor(parser);
        left = right >= 0 ? node(parser, NODE_AND, left, right) : -1;
    }
    return left;
}

static int parse_or(struct parser *parser)
{
    int left = parse_and(parser);

    while (left >= 0 && is_word(parser, "-o")) {
        int right;

        parser->at++;
        right = parse_and(parser);
        left = right >= 0 ? node(parser, NODE_OR, left, right) : -1;
    }
    return left;
}

int find_expr_parse(char **words, int count, struct find_expr *expr_out)
{
    struct find_expr expr = {.root = -1, .depth_max = UINT_MAX};
    struct parser parser = {.expr = &expr, .words = words, .count = count};
    struct timespec now;

    clock_gettime(CLOCK_REALTIME, &now);
    expr.now_ns = (uint64_t)now.tv_sec * NS_PER_SEC + (uint64_t)now.tv_nsec;
    expr.nodes = calloc(2 * (size_t)count + 1, sizeof(*expr.nodes));
    if (expr.nodes == NULL)
        return tool_fail_command("find", "%s", strerror(ENOMEM));
    if (count > 0) {
        expr.root = parse_or(&parser);
        if (expr.root >= 0 && parser.at < count)
            expr.root = wrong(&parser, "has no '(' before it");
        if (expr.root < 0) {
            find_expr_fini(&expr);
            return TOOL_USAGE;
        }
    }
    *expr_out = expr;
    return TOOL_OK;
}

void find_expr_fini(struct find_expr *expr)
{
    free(expr->nodes);
    expr->nodes = NULL;
}

/* --- what an entry is ----------------------------------------------------- */

static bool holds(const struct find_expr *expr, int index,
                  const struct walk_entry *entry)
{
    const struct find_node *node = &expr->nodes[index];

    switch (node->kind) {
    case NODE_TEST:
        return passes(expr, node, entry);
    case NODE_NOT:
        return !holds(expr, node->left, entry);
    case NODE_AND:
        return holds(expr, node->left, entry) &&
               holds(expr, node->right, entry);
    case NODE_OR:
        return holds(expr, node->left, entry) ||
               holds(expr, node->right, entry);
    }
    return false;
}

bool find_expr_matches(const struct find_expr *expr,
                       const struct walk_entry *entry)
{
    return entry->depth >= expr->depth_min && entry->depth <= expr->depth_max &&
           (expr->root < 0 || holds(expr, expr->root, entry));
}
