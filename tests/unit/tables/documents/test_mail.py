"""An e-mail gives its main headers, its body and the names of its attachments."""

from email.message import EmailMessage

import pytest

from tests.unit.tables.documents.reading import read
from wsaios.kernel.errors import InputError

ALTERNATIVES = b"Content-Type: multipart/alternative; boundary=b\n\n"


def with_photo():
    mail = EmailMessage()
    mail["Subject"] = "Rückgabe"
    mail["From"] = "ann@example.com"
    mail["Message-ID"] = "<1@example.com>"
    mail.set_content("Die Tür", cte="base64")
    mail.add_alternative("<p>Die <b>Tür</b></p>", subtype="html")
    mail.add_attachment(b"\xff" * 9000, maintype="image", subtype="jpeg", filename="door.jpg")
    mail.add_attachment("und mehr", disposition="inline")
    return bytes(mail)


def test_attachments_are_named_and_not_read():
    document = read("a.eml", with_photo())
    headers = "From: ann@example.com\nSubject: Rückgabe\nAttachments (not read): door.jpg"
    assert (document.text, document.unread) == (f"{headers}\n\nDie Tür\n\nund mehr", "1 attachment")


def test_a_function_gets_the_file_as_it_is():
    data = with_photo()
    assert read("a.eml", data, parses_mail=False).text == data.decode()


@pytest.mark.parametrize(
    "data, text",
    [
        ("Subject: Größe\r\n\r\nGröße\r\n".encode(), "Subject: Größe\n\nGröße"),
        ("Subject: Größe\n\nGröße".encode("utf-16"), "Subject: Größe\n\nGröße"),
        ("Content-Type: text/plain; charset=gb2312\nTo: 朱\n\n朱镕基".encode("gbk"), "To: 朱\n\n朱镕基"),
        ("Content-Type: text/plain; charset=windows-874\n\nไทย".encode("cp874"), "ไทย"),
        ("Content-Type: text/plain; charset=unknown-8bit\n\nGrüße".encode("cp1252"), "Grüße"),
        (b"Content-Type: text/html\nDate: soon\n\n<h1>One</h1>", "Date: soon\n\n# One"),
        (ALTERNATIVES + b"--b\n\n \n--b\nContent-Type: text/html\n\n<p>One\n--b--", "One"),
    ],
    ids=["undeclared", "utf-16", "superset", "alias", "unknown", "only html", "blank plain text"],
)
def test_headers_and_body_are_decoded(data, text):
    assert read("a.eml", data).text == text


@pytest.mark.parametrize(
    "data, reason",
    [("Content-Type: application/pkcs7-mime\n\nAAAA", "no text body"), ("To: a\n" + "\n" * 2_000_001, "lines")],
    ids=["encrypted", "too many lines"],
)
def test_a_message_that_cannot_be_read_is_refused(data, reason):
    with pytest.raises(InputError, match=reason):
        read("a.eml", data)


def test_only_lines_with_a_boundary_count_as_parts():
    assert read("a.eml", ALTERNATIVES + b"--b\n\n" + b"-- comment\n" * 10_001).text.count("comment") == 10_001
    with pytest.raises(InputError, match="10,000 parts"):
        read("a.eml", ALTERNATIVES + b"--b\r\n\r\nOne\r\n" * 10_001)
