"""Write an Excel workbook with given cells."""

import xlsxwriter

from wsaios.tables.files.opening import open_source


def workbook(folder, cells):
    with xlsxwriter.Workbook(path := folder / "a.xlsx") as book:
        sheet = book.add_worksheet()
        sheet.write(0, 0, "when")
        for line, (value, number_format) in enumerate(cells, 1):
            sheet.write(line, 0, value, book.add_format({"num_format": number_format}))
    return open_source(str(path))
