# SPDX-License-Identifier: BSD-3-Clause
"""README's DataLoader with forked workers, after the parent has used its card."""
import pathlib
import subprocess
import tempfile

import capstan.torch
import numpy
import torch
from PIL import Image

IMAGES = 16
SIDE = 128


def pixels(number: int) -> numpy.ndarray:
    random = numpy.random.default_rng(number)
    return random.integers(0, 256, (SIDE, SIDE, 3), dtype=numpy.uint8)


def to_tensor(image: Image.Image) -> torch.Tensor:
    return torch.from_numpy(numpy.array(image))


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        top = pathlib.Path(directory, "images")
        for number in range(IMAGES):
            path = top / f"{number:02}" / "image.png"
            path.parent.mkdir(parents=True)
            Image.fromarray(pixels(number)).save(path)
        subprocess.run(["capstan", "put", "-r", str(top), "/"], check=True)
    subprocess.run(["capstan", "index", "--format", "raw", "capstan:/images"], check=True)
    data = capstan.torch.ImageFolder("capstan:/images", to_tensor)
    assert data[0][0].numpy().tobytes() == pixels(0).tobytes()
    loader = torch.utils.data.DataLoader(data, batch_size=2, num_workers=4)
    for _ in range(2):
        seen = []
        for images, labels in loader:
            for image, label in zip(images, labels):
                assert numpy.array_equal(image.numpy(), pixels(int(label)))
                seen.append(int(label))
        assert seen == list(range(IMAGES)), seen
    assert data[1][0].numpy().tobytes() == pixels(1).tobytes()


if __name__ == "__main__":
    main()
