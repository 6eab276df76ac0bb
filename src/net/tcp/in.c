/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Frames received.
 *
 * The happy path: one recvmsg(2) reads the rest of the current frame straight
 * to where its bytes belong, and what follows into the endpoint's scratch
 * buffer. There the next heads are found, and their first bytes copied on. So a
 * record of 47008 bytes takes two calls: its first few KiB, then the rest with
 * the reply behind it. Behind a long message another is expected, and read into
 * a receive buffer in one call.
 *
 * Possible failure modes are:
 *  - bytes that are no frame, a message longer than a receive buffer, a key
 *    that is not there or does not allow the access: the link ends. Nothing
 *    outside of registered memory is ever touched;
 *  - no receive buffer is free: the link is held, with what was read behind
 *    the head, and goes on when there is one. TCP holds the sender back.
 */
#include "net/tcp/tcp.h"

#include "base/mem.h"

#include <endian.h>
#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <sys/uio.h>
#include <utlist.h>

#define TURNS_MAX 16 /* reads of one link, while others wait */
#define LONG 65536   /* handed over at once, while caches hold it */

/* --- Heads --- */

/* The memory of a key, if the peer may do this with all of it. */
static struct net_mr *find_mr(struct tcp_net *net, const struct tcp_head *head,
                              unsigned access)
{
    struct net_mr *mr;

    HASH_FIND(hh, net->mrs, &head->key, sizeof(head->key), mr);
    if (mr == NULL || (mr->access & access) == 0 || head->len > mr->len ||
        head->addr > mr->len - head->len)
        return NULL;
    return mr;
}

static int begin_hello(struct tcp_link *link)
{
    if (link->name.len != 0 || link->head.len > sizeof(link->name.address))
        return EPROTO;
    link->to = (char *)&link->name.address;
    return 0;
}

static int begin_message(struct tcp_net *net, struct tcp_link *link)
{
    if (link->head.len > net->pool.buffer_size)
        return EMSGSIZE;
    link->message = pool_get(&net->pool);
    if (link->message == NULL)
        return EAGAIN;
    link->to = link->message;
    return 0;
}

static int begin_write(struct tcp_net *net, struct tcp_link *link)
{
    struct net_mr *mr = find_mr(net, &link->head, NET_REMOTE_WRITE);

    if (mr == NULL)
        return EACCES;
    link->mr = mr;
    mr->nusers++;
    link->to = mr->memory + link->head.addr;
    return 0;
}

/* Answer it. No bytes follow its head. */
static int begin_read(struct tcp_net *net, struct tcp_link *link)
{
    struct net_mr *mr = find_mr(net, &link->head, NET_REMOTE_READ);
    struct tcp_out answer = {
        .kind = TCP_DATA, .len = (size_t)link->head.len, .mr = mr};

    if (mr == NULL)
        return EACCES;
    tcp_offer_was_vain(net, mr, answer.len);
    answer.memory = mr->memory + link->head.addr;
    if (link->nout >= 2 * TCP_OPS_MAX || !tcp_out_add(net, link, &answer, 0, 0))
        return ENOBUFS;
    link->head.len = 0;
    return 0;
}

static int begin_data(struct tcp_link *link)
{
    const struct tcp_out *read = link->reads.first;

    if (read == NULL || link->head.len != read->len)
        return EPROTO;
    link->to = read->memory;
    return 0;
}

/* @return 0, EAGAIN (no receive buffer) or why the link must end. */
static int begin(struct tcp_net *net, struct tcp_link *link)
{
    switch (link->kind) {
    case TCP_HELLO:
        return begin_hello(link);
    case TCP_MESSAGE:
        return begin_message(net, link);
    case TCP_WRITE:
        return begin_write(net, link);
    case TCP_READ:
        return begin_read(net, link);
    case TCP_DATA:
        return begin_data(link);
    case TCP_OFFER:
        return tcp_offer_begin(link);
    case TCP_OFFERED:
        return tcp_offered_begin(link);
    }
    return EPROTO;
}

/* --- Ends --- */

/* A name that is none leaves the link without one: no other frame is taken. */
static void end_hello(struct tcp_net *net, struct tcp_link *link)
{
    if (!tcp_address_is_valid(net, &link->name.address, (size_t)link->head.len))
        return;
    link->name.len = (socklen_t)link->head.len;
    if (!tcp_link_known(net, link))
        link->name.len = 0;
}

static void end_message(struct tcp_net *net, struct tcp_link *link)
{
    tcp_deliver(net, link->message, (size_t)link->head.len);
    link->message = NULL;
}

static void end(struct tcp_net *net, struct tcp_link *link)
{
    struct tcp_out *read;

    switch (link->kind) {
    case TCP_HELLO:
        end_hello(net, link);
        break;
    case TCP_MESSAGE:
        end_message(net, link);
        break;
    case TCP_WRITE:
        link->mr->nusers--;
        link->mr = NULL;
        break;
    case TCP_READ:
    case TCP_OFFER:
        break;
    case TCP_OFFERED:
        tcp_offered_end(net, link);
        break;
    case TCP_DATA:
        read = tcp_line_take(&link->reads);
        tcp_end(net, read->op, 0);
        tcp_out_free(net, read);
        break;
    }
}

/* --- Bytes --- */

static void decode(struct tcp_head *head)
{
    head->magic = le32toh(head->magic);
    head->kind = le32toh(head->kind);
    head->len = le64toh(head->len);
    head->key = le64toh(head->key);
    head->addr = le64toh(head->addr);
}

/* A head is whole: where do its bytes belong? @return as begin(). */
static int begin_frame(struct tcp_net *net, struct tcp_link *link)
{
    int rc = begin(net, link);

    if (rc != 0)
        return rc;
    link->have = 0;
    link->left = (size_t)link->head.len;
    if (link->left == 0)
        end(net, link);
    return 0;
}

/* @return bytes that were used; *rc_out: as begin(). */
static size_t take_head(struct tcp_net *net, struct tcp_link *link,
                        const char *bytes, size_t len, int *rc_out)
{
    size_t n = sizeof(link->head) - link->have;

    if (n > len)
        n = len;
    memcpy((char *)&link->head + link->have, bytes, n);
    link->have += n;
    if (link->have < sizeof(link->head))
        return n;
    decode(&link->head);
    link->kind = link->head.kind;
    link->expects_long = link->kind == TCP_MESSAGE &&
                         link->head.len > TCP_SCRATCH_BYTES &&
                         link->offer.coming == 0;
    /* A caller's first frame says its name. */
    if (link->head.magic != TCP_MAGIC ||
        (link->name.len == 0 && link->kind != TCP_HELLO))
        *rc_out = EPROTO;
    else
        *rc_out = begin_frame(net, link);
    return n;
}

static void took(struct tcp_net *net, struct tcp_link *link, size_t n)
{
    if (link->to != NULL)
        link->to += n;
    if (link->kind == TCP_WRITE && link->peer != NULL)
        link->peer->nplaced += n;
    link->left -= n;
    if (link->left == 0)
        end(net, link);
}

/* The next poll goes on with it. Offered bytes need no receive buffer, so epoll
 * still shows their link, and ends a sleep. */
static void stop(struct tcp_net *net, struct tcp_link *link)
{
    link->is_held = true;
    DL_APPEND2(*tcp_held_list(net, link), link, prev_held, next_held);
    if (link->kind != TCP_OFFERED)
        tcp_link_watch(net, link, link->events & ~(uint32_t)EPOLLIN);
}

/* Keep what was read behind a message that has no buffer, or offered bytes that
 * have no read. It may lie in what was kept before. */
static int hold(struct tcp_net *net, struct tcp_link *link, const char *bytes,
                size_t len)
{
    size_t room = len > TCP_SCRATCH_BYTES ? len : TCP_SCRATCH_BYTES;
    char *rest = room > link->rest_room ? malloc(room) : link->rest;

    if (rest == NULL)
        return ENOMEM;
    memmove(rest, bytes, len);
    if (rest != link->rest) {
        free(link->rest);
        link->rest = rest;
        link->rest_room = room;
    }
    link->rest_len = len;
    stop(net, link);
    return 0;
}

/* @return 0, also when the link was held, or why it must end. */
static int parse(struct tcp_net *net, struct tcp_link *link, const char *bytes,
                 size_t len)
{
    size_t n;
    int rc = 0;

    while (len > 0 && rc == 0) {
        if (link->left > 0) {
            n = link->left < len ? link->left : len;
            if (link->to != NULL)
                memcpy(link->to, bytes, n);
            took(net, link, n);
        } else {
            n = take_head(net, link, bytes, len, &rc);
        }
        bytes += n;
        len -= n;
    }
    return rc == EAGAIN ? hold(net, link, bytes, len) : rc;
}

/* What recv(2) has returned. @return bytes, 0 (nothing there now) or -1 (the
 * link has ended). */
static ssize_t check_received(struct tcp_net *net, struct tcp_link *link,
                              ssize_t got)
{
    if (got < 0 && (errno == EAGAIN || errno == EINTR))
        return 0;
    if (got > 0)
        return got;
    tcp_link_fail(net, link, got == 0 ? ECONNRESET : errno);
    return -1;
}

/* Two pieces are filled, one after the other. @return as above. */
static ssize_t read_pieces(struct tcp_net *net, struct tcp_link *link,
                           void *first, size_t first_len, void *second,
                           size_t second_len)
{
    struct iovec pieces[2] = {{first, first_len}, {second, second_len}};
    struct msghdr message = {.msg_iov = pieces, .msg_iovlen = 2};
    ssize_t got;

    got = recvmsg(link->fd, &message, MSG_DONTWAIT);
    return check_received(net, link, got);
}

static bool is_message(const struct tcp_head *head, size_t len)
{
    return len >= sizeof(*head) && le32toh(head->kind) == TCP_MESSAGE;
}

/* Read a head, and what follows it into the receive buffer that the next
 * message gets. If the frame is no message, the buffer is set aside while it is
 * read. */
static ssize_t receive_message(struct tcp_net *net, struct tcp_link *link,
                               int *rc_out)
{
    char *buffer = pool_get(&net->pool);
    struct tcp_head head;
    ssize_t got = read_pieces(net, link, &head, sizeof(head), buffer,
                              net->pool.buffer_size);
    size_t len = got > (ssize_t)sizeof(head) ? (size_t)got - sizeof(head) : 0;
    const char *bytes = buffer;
    bool is_aside;

    is_aside = got > 0 && !is_message(&head, (size_t)got);
    if (!is_aside)
        pool_put(&net->pool, buffer); /* it comes first */
    if (got <= 0)
        return got;
    *rc_out = parse(net, link, (const char *)&head, (size_t)got - len);
    if (*rc_out == 0 && link->message == buffer && link->left > 0) {
        size_t own = link->left < len ? link->left : len;

        took(net, link, own);
        bytes += own;
        len -= own;
    }
    if (*rc_out == 0)
        *rc_out = parse(net, link, bytes, len);
    if (is_aside)
        pool_put(&net->pool, buffer);
    return got;
}

/* Read the rest of a frame, and what follows it. */
static ssize_t receive_rest(struct tcp_net *net, struct tcp_link *link,
                            int *rc_out)
{
    size_t direct = link->left;
    ssize_t got = read_pieces(net, link, link->to, direct, net->scratch,
                              TCP_SCRATCH_BYTES);

    if (got <= 0)
        return got;
    if (direct > (size_t)got)
        direct = (size_t)got;
    if (direct > 0)
        took(net, link, direct);
    *rc_out = parse(net, link, net->scratch, (size_t)got - direct);
    return got;
}

/* No read takes these bytes. @return as read_pieces(). */
static ssize_t skip_rest(struct tcp_net *net, struct tcp_link *link)
{
    size_t len =
        link->left < TCP_SCRATCH_BYTES ? link->left : TCP_SCRATCH_BYTES;
    ssize_t got = recv(link->fd, net->scratch, len, MSG_DONTWAIT);

    if (got > 0)
        took(net, link, (size_t)got);
    return check_received(net, link, got);
}

/* @return as read_pieces(). */
static ssize_t receive(struct tcp_net *net, struct tcp_link *link,
                       size_t *room_out)
{
    bool is_long = link->expects_long && link->left == 0 && link->have == 0 &&
                   net->pool.nfree > 0;
    ssize_t got;
    int rc = 0;

    if (link->left > 0 && link->to == NULL) {
        *room_out = 1; /* go on */
        return skip_rest(net, link);
    }
    *room_out = is_long ? sizeof(struct tcp_head) + net->pool.buffer_size
                        : link->left + TCP_SCRATCH_BYTES;
    got = is_long ? receive_message(net, link, &rc)
                  : receive_rest(net, link, &rc);
    if (rc == 0)
        return got;
    tcp_link_fail(net, link, rc);
    return -1;
}

/* Answers to the peer's reads. The link may fail. */
static void answer(struct tcp_net *net, struct tcp_link *link)
{
    if (link->out.first != NULL && (link->events & EPOLLOUT) == 0)
        tcp_flush(net, link);
}

void tcp_take(struct tcp_net *net, struct tcp_link *link)
{
    size_t room = 0, before;
    ssize_t got;

    for (int i = 0; i < TURNS_MAX && !link->is_held; i++) {
        before = net->done_tail;
        got = receive(net, link, &room);
        if (got < 0)
            return;
        link->ntransfers += got > 0;
        if (got < (ssize_t)room || (got >= LONG && before != net->done_tail))
            break;
    }
    answer(net, link);
}

/* --- Held links --- */

/* Each once, as long as there is what they wait for. */
static void take_list(struct tcp_net *net, struct tcp_link **list)
{
    struct tcp_link *link;
    unsigned n = UINT_MAX; /* a link is held again only for want of a buffer */
    int rc;

    if (list == &net->offered)
        DL_COUNT2(*list, link, n, next_held);
    for (; n > 0 && *list != NULL; n--) {
        if (list == &net->held && net->pool.nfree == 0)
            return;
        link = *list;
        DL_DELETE2(*list, link, prev_held, next_held);
        link->is_held = false;
        tcp_link_watch(net, link, link->events | EPOLLIN);
        rc = begin_frame(net, link);
        if (rc == EAGAIN) {
            stop(net, link);
            continue;
        }
        if (rc == 0)
            rc = parse(net, link, link->rest, link->rest_len);
        if (rc != 0)
            tcp_link_fail(net, link, rc);
        else
            answer(net, link);
    }
}

void tcp_take_held(struct tcp_net *net)
{
    if (net->offered != NULL)
        take_list(net, &net->offered);
    if (net->held != NULL && net->pool.nfree == 0 && net->is_server)
        tcp_reclaim_receives(net);
    if (net->held != NULL && net->pool.nfree > 0)
        take_list(net, &net->held);
}
