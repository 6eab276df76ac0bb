/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The grammar of POSIX.1-2017, chmod, "Extended Description": clauses with
 * commas between them, each some classes, then actions: an operator and
 * permissions, or one class to copy from.
 */
#include "transfer/trees/mode.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#define ALL 07777u
#define SET_ID 06000u
#define STICKY 01000u
#define ANY_EXEC 00111u

struct state {
    uint32_t mode;
    uint32_t mask;
    bool is_directory;
};

/* By letter, the bits of a class, its set-id bit included; 0: no class. */
static const uint16_t class_bits[UCHAR_MAX + 1] = {
    ['u'] = 04700, ['g'] = 02070, ['o'] = 01007, ['a'] = ALL};

/* By letter, the bits of a permission for all classes; 0: no permission. */
static const uint16_t permission_bits[UCHAR_MAX + 1] = {
    ['r'] = 0444, ['w'] = 0222, ['x'] = 0111, ['s'] = SET_ID, ['t'] = STICKY};

/* The bits of X: x, for a directory or if any class has x. */
static uint32_t conditional(const struct state *state)
{
    return state->is_directory || (state->mode & ANY_EXEC) ? 0111 : 0;
}

/* The permissions of one class, repeated for all classes. */
static uint32_t copied(char letter, uint32_t mode)
{
    unsigned shift = letter == 'u' ? 6 : letter == 'g' ? 3 : 0;

    return (mode >> shift & 7) * 0111;
}

static uint32_t permissions(const char **at, const struct state *state)
{
    uint32_t bits = 0;

    if (**at != '\0' && strchr("ugo", **at) != NULL)
        return copied(*(*at)++, state->mode);
    for (; **at == 'X' || permission_bits[(uint8_t)**at] != 0; (*at)++)
        bits |=
            **at == 'X' ? conditional(state) : permission_bits[(uint8_t)**at];
    return bits;
}

/* The bits that an action applies to. Without a class, "=" also clears the bits
 * that the umask keeps it from setting. */
struct classes {
    uint32_t given;
    uint32_t taken;
};

static void act(struct state *state, char operator, struct classes classes,
                uint32_t bits)
{
    uint32_t kept = state->is_directory ? SET_ID : 0;

    if (operator == '-')
        state->mode &= ~(bits & classes.given);
    else if (operator == '+')
        state->mode |= bits & classes.given;
    else /* a directory keeps its set-id bits unless they are named */
        state->mode =
            (state->mode & (~classes.taken | kept)) | (bits & classes.given);
}

static int clause(const char **at, struct state *state)
{
    struct classes classes = {0, 0};
    char operator;

    for (; class_bits[(uint8_t)**at] != 0; (*at)++)
        classes.given |= class_bits[(uint8_t)**at];
    classes.taken = classes.given;
    if (classes.given == 0)
        classes = (struct classes){ALL & ~state->mask, ALL};
    if (**at == '\0' || strchr("+-=", **at) == NULL)
        return -EINVAL;
    while (**at != '\0' && strchr("+-=", **at) != NULL) {
        operator = *(*at)++;
        act(state, operator, classes, permissions(at, state));
    }
    return 0;
}

/* Parse an octal mode. A directory keeps its set-id bits unless there are five
 * digits. */
static int octal(const char *text, struct state *state)
{
    uint32_t kept =
        state->is_directory && strlen(text) < 5 ? state->mode & SET_ID : 0;
    uint32_t mode = 0;

    for (; *text >= '0' && *text <= '7' && mode <= ALL; text++)
        mode = mode * 8 + (uint32_t)(*text - '0');
    if (*text != '\0' || mode > ALL)
        return -EINVAL;
    state->mode = mode | kept;
    return 0;
}

int mode_change(const char *text, uint32_t mode, bool is_directory,
                uint32_t mask, uint32_t *mode_out)
{
    struct state state = {mode & ALL, mask, is_directory};
    int rc;

    if (*text >= '0' && *text <= '9') {
        rc = octal(text, &state);
    } else {
        rc = clause(&text, &state);
        while (rc == 0 && *text == ',') {
            text++;
            rc = clause(&text, &state);
        }
        if (*text != '\0')
            rc = -EINVAL;
    }
    if (rc == 0)
        *mode_out = state.mode;
    return rc;
}
