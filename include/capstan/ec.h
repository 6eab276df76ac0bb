/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Erasure coding of sealed files.
 *
 * A coded file has no copies. Its bytes lie in data slices, with two slices of
 * parity, each on another disk, and any two slices may be lost. To programs it
 * is a sealed file (capstan/tier.h).
 *
 * Calls here leave an order at the file's home and return. A worker on the
 * home's server carries it out, also after restarts.
 *
 * Units    bytes.
 * Threads  as the session.
 * Failure  as capstan/inode.h. Calls
 *          for administrators give others -EPERM. Every call may be repeated.
 */
#ifndef CAPSTAN_EC_H
#define CAPSTAN_EC_H

#include <capstan/inode.h>

#ifdef __cplusplus
extern "C" {
#endif

#define CAPSTAN_EC_PARITY 2
#define CAPSTAN_EC_SLICES_MAX 18
#define CAPSTAN_EC_FAILURE_MAX 200

/* Below this size, padding takes much of what coding gains. */
#define CAPSTAN_EC_SIZE_MIN (1u << 20)

enum capstan_ec_state {
    CAPSTAN_EC_PLAIN,    /* not coded */
    CAPSTAN_EC_ENCODING, /* ordered, or under way */
    CAPSTAN_EC_CODED,
    CAPSTAN_EC_DECODING, /* still coded */
    CAPSTAN_EC_FETCHED,  /* no file has this state */
};

enum capstan_slice_state {
    CAPSTAN_SLICE_GOOD,
    CAPSTAN_SLICE_MOVING, /* a worker is to move it */
    CAPSTAN_SLICE_AWAY,   /* its target did not answer capstan_ec_probe() */
    CAPSTAN_SLICE_LOST,   /* damaged, missing, or on a target that is lost */
};

struct capstan_slice {
    uint64_t object; /* its number at its target */
    uint16_t target;
    enum capstan_slice_state state;
};

struct capstan_ec_file {
    uint64_t ino;
    uint64_t size;
    uint32_t uid;
    uint32_t nlink; /* 0: it is in the trash, or removed and still open */
    enum capstan_ec_state state;
    bool is_claimed;   /* a worker is at it */
    bool has_leftover; /* it is coded, and its copies are not freed yet */
    bool has_failed;   /* the last order was given up; see `failure` */
    unsigned nslices;  /* data, then parity; 0 unless it is coded */
    unsigned nmissing; /* away or lost; above CAPSTAN_EC_PARITY reads fail */
    unsigned ndrafts;  /* slices that a worker is writing */
    uint64_t slice_bytes;
    struct capstan_slice slices[CAPSTAN_EC_SLICES_MAX];
    struct capstan_slice drafts[CAPSTAN_EC_SLICES_MAX];
    char failure[CAPSTAN_EC_FAILURE_MAX]; /* of the last try, or "" */
};

/**
 * Seal a file and order its coding. For its owner and user 0.
 *
 * @return 0 (also if it is coded), -EPERM, -ENOTSUP (the cluster has no slice
 *         targets), -EINVAL (empty, absent, or not a regular file) or
 *         -EHOSTDOWN (it is not sealed, and one of its copies is away).
 */
int capstan_ec_encode(struct capstan_session *session, uint64_t ino);

/** Order copies of a file, or cancel its coding. It stays sealed. For its
 *  owner and user 0. @return 0 (also if it is not coded) or -EPERM. */
int capstan_ec_decode(struct capstan_session *session, uint64_t ino);

/**
 * Ask a file's home for its state. Needs the right to read the file.
 *
 * @param number  of a file or of one of its slices.
 * @return 0, -EACCES or -ESTALE (no such file; no file has that slice).
 */
int capstan_ec_stat(struct capstan_session *session, uint64_t number,
                    struct capstan_ec_file *file_out);

/** Ask the targets whether they have a file's slices, and update their states
 *  and `nmissing`. Waits two seconds at most. @return 0 or -ENOMEM. */
int capstan_ec_probe(struct capstan_session *session,
                     struct capstan_ec_file *file);

/*
 * For administrators.
 */

/**
 * Order that a slice be made anew, on a target that the worker chooses.
 *
 * @param is_lost  it is damaged or missing; else it only moves.
 * @return 0 or -ESTALE (no file has that slice).
 */
int capstan_ec_replace(struct capstan_session *session, uint64_t object,
                       bool is_lost);

/* Which files capstan_ec_list() visits. */
enum capstan_ec_filter {
    CAPSTAN_EC_NONE,
    CAPSTAN_EC_ALL,       /* that are coded, or have an order or a failure */
    CAPSTAN_EC_UNSETTLED, /* that have work to do or a failure */
    CAPSTAN_EC_LEAVING, /* with a slice on a draining, lost or retired target */
};

/* Of all files of a home, whatever the filter. */
struct capstan_ec_totals {
    uint64_t files;       /* that are coded */
    uint64_t bytes;       /* their sizes */
    uint64_t slice_bytes; /* that their slices take */
    uint64_t queued;      /* files with an order, or with slices to replace */
    uint64_t failed;      /* files whose last try has failed */
    uint64_t degraded;    /* files with one or two lost slices */
    uint64_t lost;        /* files with more */
    uint64_t leaving;     /* slices and drafts on draining, lost or retired
                             targets */
    uint64_t map_version; /* the oldest by which the home has judged that */
};

/** Visit a file; may call the session. @return 0 to go on. */
typedef int capstan_ec_each_fn(void *ctx, const struct capstan_ec_file *file);

/**
 * Visit and count the files of one home, in the order of their numbers.
 *
 * @param totals_out  may be NULL.
 * @return 0, the code of a call, or what `each` has ended the list with.
 */
int capstan_ec_list(struct capstan_session *session, uint16_t home,
                    enum capstan_ec_filter filter,
                    struct capstan_ec_totals *totals_out,
                    capstan_ec_each_fn *each, void *ctx);

/**
 * Probe all coded files of a home, and order that missing slices be made anew.
 * A target that does not answer is asked once, and its slices are left alone.
 *
 * @param found_out  slices that were missing.
 */
int capstan_ec_audit(struct capstan_session *session, uint16_t home,
                     uint64_t *found_out);

/*
 * A worker. Servers run their own: programs need none.
 */

struct capstan_ec_worker;

/**
 * Create a worker. It borrows the session, and changes its settings.
 *
 * @param server  whose homes it always asks for jobs; borrowed. It asks the others
 *                in turn. NULL: it always asks all homes.
 * @return 0 or -ENOMEM.
 */
int capstan_ec_worker_create(struct capstan_session *session,
                             const char *server,
                             struct capstan_ec_worker **worker_out);
/** Free *worker_p, if not NULL, and clear it. */
void capstan_ec_worker_destroy(struct capstan_ec_worker **worker_p);

struct capstan_ec_work {
    bool is_urgent_only; /* only rebuild, and decode for waiting readers */
    uint64_t rate;       /* bytes of slices that rebuilds and moves write in a
                            second; 0: no limit */
};

/**
 * Claim the most urgent job of a home, and do it. Without one, wait a moment.
 *
 * @return 0, -EAGAIN (there is none), -ESTALE (the claim was lost or the file
 *         removed), or why the job failed; the home then keeps the text.
 */
int capstan_ec_work(struct capstan_ec_worker *worker,
                    const struct capstan_ec_work *work);

#ifdef __cplusplus
}
#endif

#endif
