/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * What a name stands for: inode number, attributes and layout, and where the
 * bytes of a file lie. Shared by the wire, the name store, client and server.
 *
 * Units    bytes; times in nanoseconds since the epoch.
 * Threads  pure functions; any thread.
 * Failure  none of the mapping functions fails; layout_check says -EINVAL.
 */
#ifndef CAPSTAN_BASE_INODE_H
#define CAPSTAN_BASE_INODE_H

#include <stdint.h>

#define NAME_LEN_MAX 255       /* bytes in one name */
#define PATH_LEN_MAX 4096      /* bytes in one path */
#define LAYOUT_WIDTH_MAX 64    /* targets of one file */
#define FANOUT_MAX 8           /* targets of a narrow directory's entries */
#define TARGETS_MAX 65535      /* target ids are 1 .. 65535 */
#define STRIPE_SIZE_MIN 4096u  /* and a multiple of it */
#define STRIPE_SIZE_MAX (1u << 30)
#define INO_ROOT 1ull

#define SYMLINK_MAX 4095      /* bytes of a symbolic link's text */
#define LINKS_MAX 65000u      /* names of one inode */

/* On disk and on the wire too. */
enum inode_type {
    INODE_FILE = 1,
    INODE_DIR = 2,
    INODE_SYMLINK = 3,
    INODE_FIFO = 4,
    INODE_SOCKET = 5,
    INODE_CHAR = 6,
    INODE_BLOCK = 7,
};
#define INODE_TYPE_MAX INODE_BLOCK

/**
 * Where a file's bytes lie. Column c is targets[c]; stripe s lies on column
 * s % width. A stuffed file has all of its bytes on column 0.
 */
struct layout {
    uint32_t stripe_size;
    uint16_t width;    /* number of columns; 0: no file */
    uint16_t replicas; /* copies of each stripe: 1; 0 in a coded file */
    bool is_striped;   /* false: stuffed */
    uint8_t used;      /* of a striped file: only so many columns, the first
                          ones, have objects; 0: any may have one */
    uint16_t targets[LAYOUT_WIDTH_MAX];
};

/* A file goes from writable to sealing to sealed, and then between sealed and
 * absent. Only a soft seal has a way back. On disk and on the wire too. */
enum inode_state {
    INODE_WRITABLE,
    INODE_SEALING, /* some columns may refuse writes already */
    INODE_SEALED,
    INODE_ABSENT, /* sealed; its bytes are only at its origin, or in slices */
};

/* A soft seal lets a file's bytes be evicted, and lasts only until a client changes
 * them (client/io/thaw.h). The turn of the last seal or thaw lies above these bits. */
enum inode_softness {
    INODE_SOFT = 1 << 8,
    INODE_THAWING = 1 << 9, /* it is "sealing", on its way back */
};
#define INODE_TURN_SHIFT 32

struct inode {
    uint64_t ino;
    enum inode_type type;
    uint32_t mode; /* permission bits only */
    uint32_t uid;
    uint32_t gid;
    uint32_t nlink;   /* names; of a directory 2, without its children */
    uint64_t parent;  /* of a directory; a file has enum inode_softness here */
    uint64_t special; /* device number; length of a symbolic link's text; of a
                         file or directory: may have extended attributes. It
                         also tells of ACLs: base/acl.h */
    int64_t atime_ns;
    int64_t mtime_ns;
    int64_t ctime_ns;
    uint64_t object_ns; /* objects changed no later say nothing of mtime: it
                           was set after that */
    struct layout layout;
    enum inode_state state;
    uint32_t turn; /* counts releases and fetches; columns refuse older ones */
    uint64_t size; /* once it is sealed; then objects say nothing of mtime */
};

static inline bool inode_is_sealed(const struct inode *inode)
{
    return inode->state >= INODE_SEALED;
}

static inline bool inode_is_soft(const struct inode *inode)
{
    return inode->state != INODE_WRITABLE && (inode->parent & INODE_SOFT) != 0;
}

/** True if the file's bytes never change again, so that they may be cached. */
static inline bool inode_is_frozen(const struct inode *inode)
{
    return inode_is_sealed(inode) && !inode_is_soft(inode);
}

/** True if the file's bytes lie in slices (base/ec.h), not in its columns. */
static inline bool inode_is_coded(const struct inode *inode)
{
    return inode->state == INODE_ABSENT && inode->layout.replicas == 0;
}

/** True if the file is sealed, and its bytes are in the cluster. */
static inline bool inode_is_present(const struct inode *inode)
{
    return inode->state == INODE_SEALED || inode_is_coded(inode);
}

/** Set the times of a file whose objects last changed at object_ns. */
void inode_take_time(struct inode *inode, uint64_t object_ns);

/* In object_ns of a sealed file: its mtime may have missed a write. */
#define INODE_TIME_HIDDEN UINT64_MAX

/**
 * Compute the change token (capstan/namespace.h), before inode_take_time().
 * @param digest  of the size and time of each column.
 */
uint32_t inode_token(const struct inode *inode, uint64_t object_ns,
                     uint64_t digest);

/** Is every field in range? @return 0 or -EINVAL. */
int layout_check(const struct layout *layout);

/** How many columns hold bytes: 1 while stuffed, else the width. */
static inline unsigned layout_columns(const struct layout *layout)
{
    return layout->is_striped ? layout->width : 1;
}

/** How many columns, the first ones, may have objects. */
static inline unsigned layout_used(const struct layout *layout)
{
    return layout->used != 0 ? layout->used : layout_columns(layout);
}

/** How many columns the bytes below offset `end` lie on, once it is striped. */
unsigned layout_needed(const struct layout *layout, uint64_t end);

/** Let the file use at least `count` columns. It takes 4, 16 or all of them, so
 *  that a growing file changes its layout three times at most. */
void layout_use(struct layout *layout, unsigned count);

/**
 * The extent of a column's object that ends at the file's byte `size`:
 * how long that object is if the file is exactly `size` bytes without holes.
 *
 * @param columns  layout_columns().
 */
uint64_t layout_object_size(uint32_t stripe_size, unsigned columns,
                            unsigned column, uint64_t size);

/** The file's end as seen by one column whose object is object_size long. */
uint64_t layout_file_end(uint32_t stripe_size, unsigned columns,
                         unsigned column, uint64_t object_size);

/**
 * Find the first byte at or after file offset `offset` that lies on `column`.
 *
 * @param object_offset_out  where it lies in that column's object.
 * @param length_out         bytes from there to the end of its stripe.
 * @return its file offset.
 */
uint64_t layout_map(uint32_t stripe_size, unsigned columns, unsigned column,
                    uint64_t offset, uint64_t *object_offset_out,
                    uint64_t *length_out);

/** The target that issued an inode number (its owner at creation). */
static inline uint16_t ino_target(uint64_t ino)
{
    return (uint16_t)(ino >> 48);
}

/**
 * The target that keeps an inode, for ever: the one that issued its number. The
 * root is kept by the first of the cluster's targets.
 */
static inline uint16_t ino_home(uint64_t ino, const uint16_t *targets)
{
    return ino == INO_ROOT ? targets[0] : ino_target(ino);
}

#define INO_GENERATION_SHIFT 44

/** The generation of targets (base/members.h) in which a number was issued. */
static inline unsigned ino_generation(uint64_t ino)
{
    return (unsigned)(ino >> INO_GENERATION_SHIFT & 15);
}

/* The upper half of a generation's numbers belongs to wide directories. Three
 * bits below this one tell the width (base/placement.h). */
#define INO_WIDE (1ull << 43)
#define INO_WIDTH_SHIFT 40

static inline bool ino_is_wide(uint64_t ino)
{
    return (ino & INO_WIDE) != 0;
}

/* The last quarter of the widest kind's numbers belongs to directories that split
 * (base/parts.h). */
#define INO_SPLITTING (INO_WIDE | 7ull << INO_WIDTH_SHIFT | 3ull << 38)

static inline bool ino_is_splitting(uint64_t ino)
{
    return (ino & INO_SPLITTING) == INO_SPLITTING;
}

/** The n-th number (1 .. 2^48 - 1) that a target issues. */
static inline uint64_t ino_make(uint16_t target, uint64_t n)
{
    return ((uint64_t)target << 48) | n;
}

#endif
