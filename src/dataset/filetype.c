/* SPDX-License-Identifier: BSD-3-Clause */
#include "dataset/filetype.h"

#include <string.h>
#include <strings.h>

/* Words, each followed by a blank. IMAGES of _torch_data.py has the pictures.
 */
const char filetype_pictures[] = "jpg jpeg png bmp gif pgm ppm tif tiff webp ";
static const char numbers[] = "bin dat ds npy raw tok tokens ";
static const char texts[] =
    "bib cff cfg csv htm html ini ipynb json jsonl log lst md md5 ndjson pdf "
    "py rst rtf sh sha1 sha256 toml tsv txt url xml yaml yml ";
static const char containers[] =
    "7z arrow bz2 ckpt db doc docx gz h5 hdf5 idx index lock lz4 metadata "
    "model npz parquet pickle pkl pt pth pyc safetensors tar tgz tiktoken "
    "xls xlsx xz zip zst zstd ";
static const char readmes[] = "authors changelog citation copying copyright "
                              "licence license notes notice readme ";

static bool is_among(const char *words, const char *word, size_t length)
{
    for (size_t own; *words != '\0'; words += own + 1) {
        own = strcspn(words, " ");
        if (own == length && strncasecmp(words, word, length) == 0)
            return true;
    }
    return false;
}

const char *filetype_extension(const char *name)
{
    const char *dot = strrchr(basename(name), '.');

    return dot != NULL ? dot + 1 : "";
}

bool filetype_is_picture(const char *extension, size_t length)
{
    return is_among(filetype_pictures, extension, length);
}

enum filetype filetype_of(const char *name)
{
    const char *base = basename(name), *extension = filetype_extension(base);
    size_t length = strlen(extension);
    bool is_text;

    if (filetype_is_picture(extension, length))
        return FILETYPE_PICTURE;
    if (is_among(numbers, extension, length))
        return FILETYPE_NUMBERS;
    if (is_among(containers, extension, length))
        return FILETYPE_CONTAINER;
    is_text = is_among(texts, extension, length);
    if ((is_text || length == 0) && is_among(readmes, base, strcspn(base, ".")))
        return FILETYPE_README;
    return is_text ? FILETYPE_TEXT : FILETYPE_UNKNOWN;
}
