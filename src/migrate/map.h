/* SPDX-License-Identifier: BSD-3-Clause */
/*
 * Brings a cluster file or a stored map of any earlier release into today's
 * form: settings in comments become fields, and fields without effect go.
 *
 * Units    bytes; lines count from 1.
 * Threads  pure; any.
 * Failure  the document may be changed in part.
 */
#ifndef CAPSTAN_MIGRATE_MAP_H
#define CAPSTAN_MIGRATE_MAP_H

#include <stddef.h>

#include <yaml.h>

struct migrate_refusal {
    size_t line;
    char cause[256];
};

/** Return a text's length without the ending that releases 0.5 to 0.9 append to
 *  a map with slice targets in etcd. */
size_t migrate_map_length(const char *text, size_t len);

/**
 * Migrate a map. New fields get the line of their comment, and the caller checks
 * their values as any others.
 *
 * @param text  the document's source. Comments that held settings lose the # at
 *              the start of their line.
 * @return 1 if it was changed, 0 if not; -EINVAL (see the refusal), -ENOMEM.
 */
int migrate_map(yaml_document_t *document, char *text,
                struct migrate_refusal *refusal_out);

#endif
