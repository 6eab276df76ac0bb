/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Passes frames between pairs of taps after a delay, for `hosts delay`.
 *
 *   delay_line MS TAP TAP [TAP TAP]...
 *
 * It returns once the taps are open, and goes on as a daemon. Not every kernel
 * has netem, and VDE's wirefilter loses frames of a burst, so that TCP's recovery
 * would be measured. Frames keep their offloads here, which saves the CPU.
 *
 * Possible failure modes: a tap that fails, or no memory, ends the program.
 */
#include <err.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/if_tun.h>
#include <net/if.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/queue.h>
#include <time.h>
#include <unistd.h>

#define TAPS_MAX 512
#define FRAME_MAX (128u << 10)
#define TICKS 64 /* looks at the taps within one delay */

struct frame {
    STAILQ_ENTRY(frame) link;
    uint64_t due_us;
    int to;
    size_t length;
    char bytes[];
};

STAILQ_HEAD(frames, frame);

static uint64_t now_us(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static int open_tap(const char *name)
{
    struct ifreq request = {.ifr_flags = IFF_TAP | IFF_NO_PI | IFF_VNET_HDR};
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK);

    snprintf(request.ifr_name, sizeof(request.ifr_name), "%s", name);
    if (fd < 0 || ioctl(fd, TUNSETIFF, &request) != 0 ||
        ioctl(fd, TUNSETOFFLOAD, TUN_F_CSUM | TUN_F_TSO4) != 0)
        err(1, "%s", name);
    return fd;
}

static void receive(struct frames *held, int from, int to, uint64_t delay_us)
{
    static char bytes[FRAME_MAX];
    ssize_t length;

    while ((length = read(from, bytes, sizeof(bytes))) > 0) {
        struct frame *frame = malloc(sizeof(*frame) + (size_t)length);

        if (frame == NULL)
            err(1, "holding a frame");
        frame->due_us = now_us() + delay_us;
        frame->to = to;
        frame->length = (size_t)length;
        memcpy(frame->bytes, bytes, frame->length);
        STAILQ_INSERT_TAIL(held, frame, link);
    }
    if (errno != EAGAIN)
        err(1, "reading a tap");
}

static void send_due(struct frames *held)
{
    uint64_t now = now_us();
    struct frame *frame;

    while ((frame = STAILQ_FIRST(held)) != NULL && frame->due_us <= now) {
        if (write(frame->to, frame->bytes, frame->length) < 0)
            err(1, "writing to a tap");
        STAILQ_REMOVE_HEAD(held, link);
        free(frame);
    }
}

int main(int argc, char **argv)
{
    struct frames held = STAILQ_HEAD_INITIALIZER(held);
    int taps[TAPS_MAX], ntaps = argc - 2;
    uint64_t delay_us;

    if (ntaps < 2 || ntaps % 2 != 0 || ntaps > TAPS_MAX || atoi(argv[1]) <= 0)
        errx(2, "usage: delay_line MS TAP TAP [TAP TAP]...");
    delay_us = (uint64_t)atoi(argv[1]) * 1000;
    for (int i = 0; i < ntaps; i++)
        taps[i] = open_tap(argv[2 + i]);
    if (daemon(0, 1) != 0)
        err(1, "becoming a daemon");
    for (;;) {
        send_due(&held);
        for (int i = 0; i < ntaps; i++)
            receive(&held, taps[i], taps[i ^ 1], delay_us);
        usleep((useconds_t)(delay_us / TICKS));
    }
}
