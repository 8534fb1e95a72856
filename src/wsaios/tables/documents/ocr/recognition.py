"""Recognise the text in the picture of a page, with RapidOCR."""

import io
import os
from pathlib import Path
from typing import Any, Final

from PIL import Image

from wsaios.tables.documents.ocr.boxes import Box, text_of
from wsaios.tables.documents.ocr.pictures import MAX_SIDE

_MIN_SCORE: Final = 0.5
_UPRIGHT_SCORE: Final = 0.95
"""Clean print has a mean score of about 0.99, and 0.5 to 0.85 if it is upside down."""
_TALL: Final = 1.5
_MODELS: Final = {"Det.model_path": "PP-OCRv6_det_small.onnx", "Rec.model_path": "PP-OCRv6_rec_small.onnx"}
_SETTINGS: Final = {
    "Global.log_level": "critical",
    "Global.max_side_len": MAX_SIDE,
    # It turns single lines, and sometimes those that were upright.
    "Global.use_cls": False,
    # Boxes with a low score show that a page is turned.
    "Global.text_score": 0.0,
    # By default it drops all boxes after the first 1,000, and a dense table has more.
    "Det.max_candidates": 100_000,
    "EngineConfig.onnxruntime.intra_op_num_threads": 1,
    "EngineConfig.onnxruntime.inter_op_num_threads": 1,
}
_WITHOUT_DISPLAY: Final = (
    "if opencv-python has replaced the build without a display, uninstall it and reinstall opencv-python-headless, "
    "or give it libGL and GLib (Debian: apt-get install libgl1 libglib2.0-0)"
)


class Recogniser:
    """Reads pages with one thread. It changes settings of the whole process, so give it a process of its own.

    Raises:
        ImportError: a library cannot be loaded. The message has the remedy.
    """

    def __init__(self) -> None:
        os.environ["ORT_DISABLE_TELEMETRY"] = "1"  # read on import
        try:
            import cv2  # noqa: PLC0415 - slow to import
        except ImportError as error:
            raise ImportError(f"OpenCV cannot be loaded ({error}); {_WITHOUT_DISPLAY}") from error
        import onnxruntime  # noqa: PLC0415 - as above
        import rapidocr  # noqa: PLC0415 - as above

        onnxruntime.disable_telemetry_events()
        cv2.setNumThreads(1)
        # Unless it is given the paths of its models, the library downloads one that is missing or damaged.
        folder = Path(rapidocr.__file__).with_name("models")
        paths = {setting: str(folder / name) for setting, name in _MODELS.items()}
        self._engine: Any = rapidocr.RapidOCR(params=_SETTINGS | paths)

    def read(self, picture: bytes) -> str:
        """Return the text of a JPEG, which may be turned by any multiple of 90 degrees."""
        image: Image.Image = Image.open(io.BytesIO(picture))
        boxes = self._boxes(image)
        if _is_sideways(boxes):
            image = image.transpose(Image.Transpose.ROTATE_90)
            boxes = self._boxes(image)
        if boxes and _mean_score(boxes) < _UPRIGHT_SCORE:
            boxes = max(boxes, self._boxes(image.transpose(Image.Transpose.ROTATE_180)), key=_mean_score)
        return text_of([box for box in boxes if box.score >= _MIN_SCORE])

    def _boxes(self, image: Image.Image) -> list[Box]:
        result = self._engine(image)
        if not getattr(result, "txts", None):
            return []
        return [
            Box(text, float(score), [complex(x, y) for x, y in corners])
            for text, score, corners in zip(result.txts, result.scores, result.boxes, strict=True)
            if text.strip()
        ]


def _is_sideways(boxes: list[Box]) -> bool:
    down = sum(box.height for box in boxes if box.height > _TALL * box.width)
    across = sum(box.width for box in boxes if box.width > _TALL * box.height)
    return down > across


def _mean_score(boxes: list[Box]) -> float:
    """Return the mean score, with each box weighted by its length."""
    return sum(box.score * box.width for box in boxes) / max(1.0, sum(box.width for box in boxes))
