# SPDX-License-Identifier: BSD-3-Clause
"""Makes a dataset of tables and compressed files: python3 -m capstan.convert SOURCE DEST.

    sources.py, hugging_face.py     which files are data, and of which split
    arrow_files.py, csv_files.py, json_files.py, archives.py
                                    a reader for each format; pieces.py says what a reader has
    columns.py                      Arrow's types and arrays as rows
    shards.py                       shards and their index
    run.py, pool.py                 the steps, and the processes that take them
"""
