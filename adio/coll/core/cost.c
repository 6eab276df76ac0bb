/* SPDX-License-Identifier: BSD-3-Clause */
#include "adio/coll/core/cost.h"

#include "base/number.h"

#define RING_WRITE_PIECE (64u << 10)
#define LINK_PAGE (COLL_PAGE / 8) /* the price of a page that is read again */
#define LINK_PAGES_FREE 64 /* storage ends these before an exchange would end */
#define SEARCH_RANK                                                            \
    (64u << 10)           /* the price of a rank's messages and reductions */
#define SEARCH_PIECE 1024 /* that of sending and sorting a piece */
#define UNSEEN_SHARE 4    /* unrelated lists may share one page in so many */

struct load {
    uint64_t pieces, pages;
};

/* True if lists are sparse and share few pages, as random samples do. */
static bool are_unrelated(const struct coll_summary *sum)
{
    uint64_t distinct = 0;

    for (int i = 0; i < COLL_SKETCH_WORDS; i++)
        distinct += (unsigned)__builtin_popcountll(sum->sketch[i]);
    return sum->pages <= (sum->end - sum->begin) / COLL_PAGE / 2 &&
           (sum->sketched - distinct) * UNSEEN_SHARE < sum->sketched;
}

/* True if lists cover several pages each, and their ranges overlap by at most a quarter
 * of the whole. */
static bool have_own_ranges(const struct coll_summary *sum)
{
    uint64_t span = sum->end - sum->begin;

    return sum->pages > 2 * sum->asking && sum->hulls <= span + span / 4;
}

/* Estimate the pieces and pages that a hop would take from storage. */
static struct load saved_by(const struct coll_summary *sum, enum coll_hop hop)
{
    bool is_brief = sum->remote_piece > 0 && sum->pages <= LINK_PAGES_FREE;

    if (are_unrelated(sum) ||
        (hop == COLL_HOP_LINK && (have_own_ranges(sum) || is_brief)))
        return (struct load){0};
    return (struct load){sum->blocks, sum->pages - sum->asking};
}

/* Lower a price to another one, if the driver has given that. */
static uint64_t capped(uint64_t price, uint64_t most)
{
    return most > 0 ? least(price, most) : price;
}

/* One node's ring is cheapest where it makes one range of all pieces. Writes into
 * a local page cache wait for each other, so their pieces are dear. */
static struct load prices_of(const struct coll_summary *sum,
                             enum coll_verb verb, enum coll_hop hop)
{
    bool is_one_range = hop == COLL_HOP_NODE && coll_has_no_holes(sum);
    bool is_contended =
        verb == COLL_WRITE && is_one_range && sum->blocks > sum->asking;
    struct load price = {sum->large_piece, 0};

    if (sum->cheap_piece > 0 && coll_is_disjoint(sum))
        price.pieces = capped(price.pieces, is_contended ? RING_WRITE_PIECE
                                                         : sum->cheap_piece);
    if (hop != COLL_HOP_NODE || (verb == COLL_READ && !is_one_range))
        price.pieces = capped(price.pieces, sum->listed_piece);
    if (hop == COLL_HOP_LINK && verb == COLL_READ && sum->remote_piece > 0)
        price =
            (struct load){capped(price.pieces, sum->remote_piece), LINK_PAGE};
    return price;
}

bool coll_has_large_pieces(const struct coll_summary *sum)
{
    return sum->bytes / sum->blocks >= sum->large_piece;
}

bool coll_hop_pays(const struct coll_summary *sum, enum coll_verb verb,
                   enum coll_hop hop)
{
    struct load saved = saved_by(sum, hop), price = prices_of(sum, verb, hop);

    return greatest(saved.pieces * price.pieces, saved.pages * price.pages) >
           sum->bytes;
}

/* Related lists are always compared: storage is to send their bytes once. */
bool coll_search_pays(const struct coll_summary *sum)
{
    return !are_unrelated(sum) ||
           sum->bytes / UNSEEN_SHARE >
               sum->asking * SEARCH_RANK + sum->blocks * SEARCH_PIECE;
}
