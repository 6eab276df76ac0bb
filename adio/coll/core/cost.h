/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * The model of cost. Joining lists saves storage some pieces and pages, and costs
 * a hop of all bytes. Prices are in bytes of that hop:
 *
 *     saved = max(pieces that join * price, pages that are shared * price)
 *
 * The hop pays if that exceeds the bytes. Drivers give the prices, in their struct
 * adio_layout. A wrong estimate costs time, never data.
 *
 * Units    bytes.
 * Threads  pure; any.
 * Failure  none.
 */
#ifndef CAPSTAN_ADIO_COLL_COST_H
#define CAPSTAN_ADIO_COLL_COST_H

#include "adio/coll/core/summary.h"
#include "adio/common/adio.h"

enum coll_hop {
    COLL_HOP_NODE,  /* within a job's only node */
    COLL_HOP_NODES, /* through the ring of each of several nodes */
    COLL_HOP_LINK,  /* to aggregators on other nodes */
};

/** True if pieces are so large, on average, that no hop would pay. */
bool coll_has_large_pieces(const struct coll_summary *sum);

/** True if joining these lists, of ranks or of nodes, saves more than it costs. */
bool coll_hop_pays(const struct coll_summary *sum, enum coll_verb verb,
                   enum coll_hop hop);

/** True if the bytes that ranks may want twice are worth a comparison of lists. */
bool coll_search_pays(const struct coll_summary *sum);

#endif
