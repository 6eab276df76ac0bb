/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Frames to send.
 *
 * The happy path: an operation becomes a frame in its link's line, and one
 * sendmsg(2) sends all frames there. A short RMA write waits for the next
 * frame, until the next poll at the longest: the bytes that a server writes for
 * a read and the message that tells of them leave as one packet. An operation
 * ends when the kernel has its bytes, an RMA read when they have come.
 *
 * Possible failure modes are:
 *  - the kernel takes no more: epoll tells when it does;
 *  - the link breaks: every frame in its line ends with ERR_LINK. RMA writes
 *    that had ended may be lost with it; a message that tells of them must not
 *    go by the next link, so such losses are counted.
 */
#include "net/tcp/tcp.h"

#include "base/guarded.h"
#include "base/mem.h"

#include <endian.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/uio.h>

#define FRAMES_AT_ONCE 64

/* --- Frames --- */

static struct tcp_out *out_new(struct tcp_net *net)
{
    struct tcp_out *out = net->free_outs;

    if (out == NULL)
        return mem_calloc(1, sizeof(*out));
    net->free_outs = out->next;
    return out;
}

void tcp_out_free(struct tcp_net *net, struct tcp_out *out)
{
    if (out->mr != NULL)
        out->mr->nusers--;
    free(out->copy);
    out->next = net->free_outs;
    net->free_outs = out;
}

struct tcp_out *tcp_out_make(struct tcp_net *net, const struct tcp_out *what,
                             uint64_t key, uint64_t addr)
{
    struct tcp_out *out = out_new(net);

    if (out == NULL)
        return NULL;
    *out = *what;
    out->head = (struct tcp_head){.magic = htole32(TCP_MAGIC),
                                  .kind = htole32(what->kind),
                                  .len = htole64(what->len),
                                  .key = htole64(key),
                                  .addr = htole64(addr)};
    if (out->mr != NULL)
        out->mr->nusers++;
    return out;
}

void tcp_out_queue(struct tcp_link *link, struct tcp_out *out)
{
    tcp_line_add(&link->out, out);
    link->nout++;
}

bool tcp_out_add(struct tcp_net *net, struct tcp_link *link,
                 const struct tcp_out *what, uint64_t key, uint64_t addr)
{
    struct tcp_out *out = tcp_out_make(net, what, key, addr);

    if (out != NULL)
        tcp_out_queue(link, out);
    return out != NULL;
}

static void leave_for_later(struct tcp_net *net, struct tcp_link *link)
{
    if (link->is_due)
        return;
    link->is_due = true;
    link->next_due = net->due;
    net->due = link;
}

void tcp_out_start(struct tcp_link *link, struct tcp_out *out)
{
    enum tcp_kind kind = out->kind;

    link->has_written |= kind == TCP_WRITE;
    if (kind != TCP_READ || !tcp_offer_take(link, out, le64toh(out->head.key),
                                            le64toh(out->head.addr)))
        tcp_out_queue(link, out);
    if (kind == TCP_MESSAGE)
        tcp_offer_follow(link);
}

/* --- Sending --- */

/* Some frames only announce bytes. */
static size_t payload(const struct tcp_out *out)
{
    return out->kind == TCP_READ || out->kind == TCP_OFFER ? 0 : out->len;
}

/* @return how many pieces; *total_out: their bytes. */
static int gather(const struct tcp_link *link, struct iovec *pieces,
                  size_t *total_out)
{
    size_t skip = link->sent, head = sizeof(struct tcp_head), len;
    struct tcp_out *out = link->out.first;
    int n = 0;

    *total_out = 0;
    for (int i = 0; out != NULL && i < FRAMES_AT_ONCE; i++, out = out->next) {
        if (skip < head)
            pieces[n++] =
                (struct iovec){(char *)&out->head + skip, head - skip};
        len = payload(out);
        skip = skip < head ? 0 : skip - head;
        if (len > skip)
            pieces[n++] =
                (struct iovec){(char *)out->memory + skip, len - skip};
        skip = 0;
    }
    for (int i = 0; i < n; i++)
        *total_out += pieces[i].iov_len;
    return n;
}

static void end_first(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_out *out = tcp_line_take(&link->out);

    link->nout--;
    link->sent = 0;
    if (out->kind == TCP_READ) {
        tcp_line_add(&link->reads, out);
        return;
    }
    if (out->kind == TCP_WRITE && out->op->awaits_delivery) {
        tcp_delivery_await(net, link, out);
        return;
    }
    tcp_end(net, out->op, 0);
    tcp_out_free(net, out);
}

static void advance(struct tcp_net *net, struct tcp_link *link, size_t sent)
{
    size_t left;

    link->ntransfers++;
    while (sent > 0) {
        left = sizeof(struct tcp_head) + payload(link->out.first) - link->sent;
        if (link->out.first->mr != NULL && link->peer != NULL)
            link->peer->nplaced += sent < left ? sent : left;
        link->nsent += sent < left ? sent : left;
        if (sent < left) {
            link->sent += sent;
            return;
        }
        sent -= left;
        end_first(net, link);
    }
}

bool tcp_flush(struct tcp_net *net, struct tcp_link *link)
{
    struct iovec pieces[2 * FRAMES_AT_ONCE];
    struct msghdr message = {.msg_iov = pieces};
    size_t total = 0;
    ssize_t sent;

    while (link->out.first != NULL) {
        message.msg_iovlen = (size_t)gather(link, pieces, &total);
        sent = sendmsg(link->fd, &message, MSG_NOSIGNAL | MSG_DONTWAIT);
        if (sent < 0 && errno == EINTR)
            continue;
        if (sent < 0 && errno != EAGAIN) {
            tcp_link_fail(net, link, errno);
            return false;
        }
        if (sent > 0)
            advance(net, link, (size_t)sent);
        if (sent < (ssize_t)total) {
            tcp_link_watch(net, link, link->events | EPOLLOUT);
            return true;
        }
    }
    tcp_link_watch(net, link, link->events & ~(uint32_t)EPOLLOUT);
    return true;
}

bool tcp_out_keep(const struct tcp_link *link, struct tcp_out *out)
{
    size_t head = sizeof(struct tcp_head);
    size_t gone =
        out == link->out.first && link->sent > head ? link->sent - head : 0;
    const char *memory = out->memory;

    out->copy = malloc(out->len);
    out->memory = out->copy;
    return out->copy != NULL && guarded_is_possible() &&
           guarded_copy((char *)out->copy + gone, memory + gone,
                        out->len - gone);
}

void tcp_out_go(struct tcp_net *net, struct tcp_link *link, bool is_followed)
{
    if (is_followed)
        leave_for_later(net, link);
    else if ((link->events & EPOLLOUT) == 0)
        tcp_flush(net, link);
}

void tcp_flush_due(struct tcp_net *net)
{
    struct tcp_link *link;

    while ((link = net->due) != NULL) {
        net->due = link->next_due;
        link->is_due = false;
        if ((link->events & EPOLLOUT) == 0)
            tcp_flush(net, link);
    }
}
