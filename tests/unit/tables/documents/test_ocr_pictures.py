"""The pictures of pages, and their recognition by the real library. These need the extra `ocr`."""

import io
import subprocess
import sys
import zlib

import pytest

from wsaios.tables.documents.reading import render_page

pytestmark = pytest.mark.slow
ORIENTATION_TAG = 0x0112
RECOGNISE = """
import pathlib, sys
from wsaios.tables.documents.ocr.recognition import Recogniser

def refuse_network(event, _):
    assert not event.startswith(("socket.connect", "socket.getaddrinfo")), event

sys.addaudithook(refuse_network)
recogniser = Recogniser()
for name in sys.argv[1:]:
    print(" ".join(recogniser.read(pathlib.Path(name).read_bytes()).replace("\\n", " | ").split()))
"""


@pytest.fixture
def pillow():
    from PIL import Image  # noqa: PLC0415 - the fast tests are collected without it

    return Image


@pytest.fixture
def rendered(pillow, tmp_path):
    def render(image, name, **options):
        image.save(tmp_path / name, **options)
        return pillow.open(io.BytesIO(render_page(tmp_path / name, 1).data)).convert("L")

    return render


def test_a_photo_is_turned_as_its_tag_says(pillow, rendered):
    tags = pillow.Exif()
    tags[ORIENTATION_TAG] = 6
    assert rendered(pillow.new("RGB", (40, 20)), "a.jpg", exif=tags).size == (20, 40)


def test_transparency_becomes_white_and_16_bits_keep_their_contrast(pillow, rendered):
    assert rendered(pillow.new("RGBA", (16, 16)), "a.png").getextrema() == (255, 255)
    deep = pillow.new("I;16", (32, 16), 60_000)
    deep.paste(pillow.new("I;16", (16, 16), 6000))
    assert rendered(deep, "a.tif").getextrema() == pytest.approx((25, 255), abs=2)


@pytest.mark.regression
def test_transparency_becomes_black_behind_white_letters(pillow, rendered):
    image = pillow.new("RGBA", (32, 16))
    image.paste("white", (0, 0, 16, 16))
    assert rendered(image, "a.png").getextrema() == (0, 255)
    image.paste("black", (0, 0, 8, 8))
    assert rendered(image, "a.png").getpixel((31, 15)) == 255


@pytest.mark.parametrize("name", ["a.jpg", "a.pdf"])
def test_a_large_page_is_reduced_and_a_strip_is_widened(pillow, rendered, name):
    assert rendered(pillow.new("L", (4000, 3000)), name).size == pytest.approx((2000, 1500), abs=1)
    assert rendered(pillow.new("L", (10, 12_000)), name).size == pytest.approx((750, 6000), abs=1)


def test_a_picture_with_too_many_pixels_is_refused_from_its_header(pillow, tmp_path):
    pillow.new("1", (1, 1)).save(file := io.BytesIO(), "PNG")
    data = file.getvalue()
    header = b"IHDR" + (20_000).to_bytes(4) * 2 + data[24:29]
    (tmp_path / "a.png").write_bytes(data[:12] + header + zlib.crc32(header).to_bytes(4) + data[33:])
    assert "20,000 by 20,000 pixels, and the limit is 250,000,000" in render_page(tmp_path / "a.png", 1).failure


@pytest.mark.timeout(600)
def test_the_library_reads_a_page_in_any_direction_without_the_network(pillow, tmp_path):
    from PIL import ImageDraw, ImageFont  # noqa: PLC0415 - as above

    page = pillow.new("RGB", (400, 360), "white")
    for x, y, text in [(20, 40, "Harbour Rope Works"), (20, 120, "Total due"), (280, 120, "731.48")]:
        ImageDraw.Draw(page).text((x, y), text, fill="black", font=ImageFont.load_default(24))
    names = [str(tmp_path / f"{angle}.jpg") for angle in (0, 90, 180)]
    for angle, name in zip((0, 90, 180), names, strict=True):
        page.rotate(angle, expand=True).save(name, quality=92)
    printed = subprocess.run([sys.executable, "-c", RECOGNISE, *names], check=True, stdout=subprocess.PIPE, text=True)
    assert printed.stdout.splitlines() == ["Harbour Rope Works | Total due 731.48"] * 3
