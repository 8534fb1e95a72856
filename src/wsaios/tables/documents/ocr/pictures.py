"""Turn a page of a PDF or of an image file into the JPEG that is recognised."""

import io
import math
from collections.abc import Iterator
from contextlib import closing, contextmanager
from typing import Any, Final

from PIL import Image, ImageOps, UnidentifiedImageError

from wsaios.kernel.errors import InputError

MAX_PIXELS: Final = 250_000_000
"""The limit on a picture in a file. The largest sensors of phones have 200 million, and A4 at 1,200 dpi has 139."""
_PICTURE_PIXELS: Final = 3_000_000
"""The most that is recognised, which is A4 at 175 dpi. Time and memory grow with it."""
MAX_SIDE: Final = 6000
_MAX_ASPECT: Final = 8
_PDF_SCALE: Final = 200 / 72
_MIN_PDF_SIDE: Final = 1200
_JPEG_QUALITY: Final = 92
_HALF_OPAQUE: Final = 127
_LIGHT: Final = 200
_FORMATS: Final = ("JPEG", "PNG", "GIF", "WEBP", "TIFF", "BMP")


def picture_of_image(data: bytes, name: str, number: int) -> bytes:
    """Return a page of an image file, turned as its EXIF tag says. Raises `InputError`, and whatever Pillow raises."""
    with _without_pillows_limit(), _opened(data, name) as image:
        image.seek(number - 1)
        _check_pixels(name, *image.size)
        image.draft(None, _reduced_size(*image.size))  # a JPEG is then decoded at a lower resolution
        ImageOps.exif_transpose(image, in_place=True)
        return _encoded(_opaque(image))


def picture_of_pdf(data: bytes, name: str, number: int) -> bytes:
    """Return a page of a PDF, without what was typed onto it. Raises `InputError`, and whatever pdfium raises."""
    import pypdfium2  # noqa: PLC0415 - an image does not need it

    from wsaios.tables.documents.pdf.words import PDFIUM_LOCK  # noqa: PLC0415 - as above

    with PDFIUM_LOCK, closing(pypdfium2.PdfDocument(data)) as document, closing(document[number - 1]) as page:
        for embedded in page.get_objects([pypdfium2.raw.FPDF_PAGEOBJ_IMAGE]):
            _check_pixels(name, *embedded.get_px_size())
        width, height = page.get_size()
        scale = min(max(_PDF_SCALE, _MIN_PDF_SIDE / max(width, height)), _largest_scale(width, height))
        return _encoded(page.render(scale, draw_annots=False, may_draw_forms=False).to_pil())


def _opened(data: bytes, name: str) -> Image.Image:
    try:
        return Image.open(io.BytesIO(data), formats=_FORMATS)
    except UnidentifiedImageError as error:
        reason = "this is not a readable image, or has a format such as HEIC; save it as JPEG"
        raise InputError(name, "", reason) from error


@contextmanager
def _without_pillows_limit() -> Iterator[None]:
    """Let `MAX_PIXELS` apply. Pillow's own limit is below what some phones produce."""
    limit = Image.MAX_IMAGE_PIXELS
    Image.MAX_IMAGE_PIXELS = None
    try:
        yield
    finally:
        Image.MAX_IMAGE_PIXELS = limit


def _check_pixels(name: str, width: int, height: int) -> None:
    if width * height > MAX_PIXELS:
        reason = f"the picture has {width:,} by {height:,} pixels, and the limit is {MAX_PIXELS:,} in all; reduce it"
        raise InputError(name, "", reason)


def _largest_scale(width: float, height: float) -> float:
    return min(math.sqrt(_PICTURE_PIXELS / (width * height)), MAX_SIDE / max(width, height))


def _reduced_size(width: int, height: int) -> tuple[int, int]:
    scale = min(1.0, _largest_scale(width, height))
    return math.ceil(width * scale), math.ceil(height * scale)


def _opaque(image: Image.Image) -> Image.Image:
    """Return a reduced image with 8 bits per colour, and with a background where it was transparent."""
    if image.mode.startswith(("I", "F")):  # converting these would clip all but the darkest pixels to white
        image = image.convert("F")
        brightest: Any = image.getextrema()[1] or 1
        image = image.point(lambda value: value * (255 / brightest))
    mode = "L" if image.mode in {"1", "L", "F"} else "RGB"
    if image.has_transparency_data:
        mode = "RGBA"
    image = image if image.mode == mode else image.convert(mode)
    image = image.resize(_reduced_size(*image.size), Image.Resampling.LANCZOS, reducing_gap=2)
    if mode == "RGBA":
        return Image.alpha_composite(Image.new(mode, image.size, _background(image)), image).convert("RGB")
    return image


def _background(image: Image.Image) -> str:
    """Return black if all that an RGBA image shows is light, like white letters, and otherwise white."""
    is_shown = image.getchannel("A").point(lambda alpha: alpha > _HALF_OPAQUE)
    counts = image.convert("L").histogram(is_shown)
    return "black" if any(counts) and not any(counts[:_LIGHT]) else "white"


def _encoded(image: Image.Image) -> bytes:
    """Return a JPEG without metadata. A narrow strip is widened, since the library enlarges it until it is wide."""
    least = max(image.size) // _MAX_ASPECT
    picture = Image.new("RGB", (max(image.width, least), max(image.height, least)), "white")
    picture.paste(image)
    picture.save(file := io.BytesIO(), "JPEG", quality=_JPEG_QUALITY)
    return file.getvalue()
