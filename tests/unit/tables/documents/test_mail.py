"""An e-mail gives its main headers, its body and the names of its attachments."""

from base64 import b64encode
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


@pytest.mark.parametrize(
    "label, codec, text",
    [
        ("gb2312", "gbk", "朱镕基"),
        ("ks_c_5601-1987", "cp949", "똠방"),
        ("windows-874", "cp874", "ไทย"),
        ("iso-8859-8-i", "iso8859-8", "שלום"),
        ("iso-8859-1", "cp1252", "5 €"),
    ],
)
def test_an_encoded_header_is_read_as_mail_programs_read_it(label, codec, text):
    word = f"=?{label}?B?{b64encode(text.encode(codec)).decode()}?="
    parts = f'--b\n\nOne\n--b\nContent-Type: application/pdf; name="{word}"\n\nAA\n--b--'
    data = f"Subject: {word}\nContent-Type: multipart/mixed; boundary=b\n\n{parts}"
    assert read("a.eml", data).text == f"Subject: {text}\nAttachments (not read): {text}\n\nOne"


@pytest.mark.parametrize(
    "headers",
    ["Content-Transfer-Encoding: base64 ", "Labels:\nnot indented\nContent-Transfer-Encoding: base64"],
)
def test_a_flaw_in_the_headers_does_not_leave_the_body_encoded(headers):
    assert read("a.eml", f"To: a\n{headers}\n\nT25l\n").text == "To: a\n\nOne"


def test_a_body_that_stays_in_escape_sequences_is_refused():
    with pytest.raises(InputError, match="not valid iso-2022-jp"):
        read("a.eml", b"Content-Type: text/plain; charset=iso-2022-jp\n\n\x1b$BF|-!\x1b(B")


def test_plain_text_that_only_refers_to_the_html_is_passed_over():
    def text_of(page):
        return read("a.eml", ALTERNATIVES + b"--b\n\nSee HTML\n--b\nContent-Type: text/html\n\n" + page).text

    assert text_of(b"<p>order " * 100).count("order") == 100
    assert text_of(b"<style>" + b"p { margin: 0 } " * 100 + b"</style><p>See <b>HTML</b>") == "See HTML"


def test_a_pasted_screenshot_is_named_and_a_logo_is_not():
    mail = EmailMessage()
    mail.set_content("<p>See this", subtype="html")
    for name, size_bytes in (("logo.png", 3000), ("screen.png", 60_000)):
        mail.add_related(b"x" * size_bytes, maintype="image", subtype="png", filename=name, disposition="inline")
    document = read("a.eml", bytes(mail))
    assert (document.text, document.unread) == ("Attachments (not read): screen.png\n\nSee this", "1 attachment")
