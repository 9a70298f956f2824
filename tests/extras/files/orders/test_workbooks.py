"""A workbook gives the orders that its author sees."""

import json
from io import BytesIO
from pathlib import Path
from zipfile import ZipFile

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.extras.files.orders.reader import OrderFileReader
from tests.extras.files.orders.made_workbooks import Hidden, binary_workbook, open_document, workbook, zipped
from tests.support.files.orders import ALICE, faults, read

NAMES = ["Symbol", "Side", "Qty", "Price", "Account"]
ORDER = ["ACME", "Buy", 100, "99.50", "alice"]
OTHER = ["ACME", "Sell", 5, 101, "bob"]
BLANK = "no values of an order"
NO_ACCOUNT = "warning: the account is empty, which means the account 'default'"
NOT_AVAILABLE = b'<c t="e"><f>NA()</f><v>#N/A</v></c>'


@pytest.mark.parametrize(("price", "text"), [(99.125, "99.1250"), (99.25, "99.25"), (1.5, "1.5"), (2.0, "2")])
def test_numeric_cells_are_read_without_losing_precision(price, text):
    data = workbook({"Orders": [NAMES, ["ACME", "Buy", 100, price, "alice"]]})
    assert read(data, 1000) == ([{**ALICE, "price": text}], [])


def test_a_numeric_cell_does_not_resolve_an_ambiguous_number_in_a_text_cell():
    with pytest.raises(InvalidCommandError, match=r"'1,085' can mean 1085 or 1\.085"):
        read(workbook({"Orders": [NAMES, ["ACME", "Buy", 0.5, "1,085", "alice"]]}))


@pytest.mark.parametrize(
    ("cell", "fault"),
    [
        (NOT_AVAILABLE, "holds the error #N/A"),
        (b'<c r="E3" t="e"><v>#REF!</v></c>', "holds the error #REF!"),
        (b"<c><f>E2</f><v/></c>", "holds a formula without a result"),
    ],
)
def test_an_error_or_uncomputed_formula_is_refused_with_its_cell_reference(cell, fault):
    ((number, said),) = faults(workbook({"Orders": [NAMES, OTHER, [*ORDER[:4], cell]]}))
    assert number == 3
    assert said.startswith(f"cell E3 (column 'Account') {fault}")


@pytest.mark.parametrize("value", ["<v>1</v>", "<f>A1</f><v>1</v>", "<is><t>x</t></is>"])
def test_a_value_in_the_last_cell_of_a_sheet_is_refused_and_does_not_abort_the_process(value):
    cell = f'<c r="XFD1048576" t="{"inlineStr" if "<is>" in value else "n"}">{value}</c>'.encode()
    with pytest.raises(InvalidCommandError, match="cell XFD1048576 of the sheet 'Other' has a value far"):
        read(workbook({"Orders": [NAMES, ORDER], "Other": [["a note"], [cell]]}))


@pytest.mark.parametrize(
    ("far", "cell"),
    [
        ([[b"<c/>" * 10_000, 1], *[[]] * 9_999, [1]], "A10001"),
        ([[b'<c r="XFC1"/>', 1], [b'</row><row r="1048575">'], ["x"]], "A1048576"),
    ],
)
def test_a_very_distant_value_is_refused_even_if_its_cell_has_no_reference(far, cell):
    with pytest.raises(InvalidCommandError, match=f"cell {cell} of"):
        read(workbook({"Orders": [NAMES, ORDER], "Other": far}))


def test_a_very_distant_value_is_refused_in_an_xlsb_file():
    with pytest.raises(InvalidCommandError, match="cell NTP2 of the sheet 'Orders'"):
        read(binary_workbook([NAMES, [""] * 10_000, *[[]] * 9_999, ORDER], (0, 0, 0, 0)))


def test_a_very_distant_value_is_refused_in_an_ods_file():
    value = '<table:table-cell office:value-type="float" office:value="1"/>'
    gap = '<table:table-cell table:number-columns-repeated="16000"/>'
    rows = f'<table:table-row>{value}</table:table-row><table:table-row table:number-rows-repeated="1000000">{gap}'
    with pytest.raises(InvalidCommandError, match="cell WQK1000002 of"):
        read(open_document(f"{rows}</table:table-row><table:table-row>{gap}{value}</table:table-row>"))


def test_a_cell_beyond_the_last_valid_column_is_refused():
    with pytest.raises(InvalidCommandError, match="beyond the last column"):
        read(workbook({"Orders": [NAMES, ORDER, [b'<c r="XFE3"><v>1</v></c>']]}))


@pytest.mark.parametrize("rest", ["/>", "></c>", "><v/></c>", "><v></v></c>"])
def test_a_very_distant_empty_cell_is_ignored(rest):
    assert read(workbook({"Orders": [NAMES, ORDER, [f'<c r="XFD1048576" s="0"{rest}'.encode()]]}))[0] == [ALICE]


def test_a_row_of_error_cells_is_refused_instead_of_skipped_as_empty():
    assert [number for number, _ in faults(workbook({"Orders": [NAMES, [NOT_AVAILABLE] * 5, ORDER]}))] == [2]


def test_formulas_with_results_are_read_and_errors_in_skipped_columns_are_ignored():
    formulas = [b'<c t="str"><f>A1</f><v>alice</v></c>', b'<c t="str"><f>""</f><v/></c>']
    data = workbook({"Orders": [[*NAMES, "TIF", "Name"], [*ORDER[:4], *formulas, NOT_AVAILABLE]]})
    assert read(data) == ([ALICE], ["column 'Name' skipped: a command has no such field"])


def test_hidden_rows_are_skipped_and_listed_in_a_note():
    data = workbook({"Orders": [NAMES, Hidden(OTHER), ORDER, Hidden([NOT_AVAILABLE]), Hidden([])]})
    assert read(data) == ([ALICE], ["lines 2, 4 skipped: hidden in the workbook"])
    with pytest.raises(InvalidCommandError, match="no orders; line 2 skipped: hidden"):
        read(workbook({"Orders": [NAMES, Hidden(OTHER)]}))


def test_a_merged_cell_applies_its_value_to_every_row_that_it_spans():
    assert read(workbook({"Orders": [NAMES, ORDER, ORDER[:4]]}, merged="E2:E3"))[0] == [ALICE, ALICE]


def test_the_orders_may_be_on_a_later_sheet():
    sheets = {
        "Cover": [["Orders for Monday"]],
        "Positions": [["Symbol", "Qty", "Price"], ["ACME", 1, 2]],
        "Old": Hidden([NAMES, OTHER]),
        "Empty": [],
        "Today": [NAMES, ORDER, Hidden(OTHER)],
    }
    assert read(workbook(sheets)) == (
        [ALICE],
        [
            "sheets skipped: Cover, Positions, Old (hidden); only Today is read",
            "line 3 skipped: hidden in the workbook",
        ],
    )
    del sheets["Today"]
    with pytest.raises(InvalidCommandError, match=r"the sheets are Cover, Positions, Old \(hidden\)$"):
        read(workbook(sheets))


def test_an_order_that_is_merged_over_two_rows_is_one_order():
    data = workbook({"Orders": [[*NAMES, "Note"], ORDER, ["", "", "", "", "", "more"], OTHER]}, merged="A2:A3")
    orders, notes = read(data)
    assert ([order["account"] for order in orders], notes[-1]) == (["alice", "bob"], f"line 3 skipped: {BLANK}")


def test_a_blank_row_with_only_failed_lookups_is_skipped():
    data = workbook({"Orders": [NAMES, ORDER, ["", "", "", NOT_AVAILABLE, NOT_AVAILABLE]]})
    assert read(data) == ([ALICE], [f"line 3 skipped: {BLANK}"])


@pytest.mark.parametrize("folder", ["", "book/"])
def test_a_workbook_is_read_even_if_its_xml_parts_are_not_in_the_xl_folder(folder):
    usual = ZipFile(BytesIO(workbook({"Orders": [NAMES, ORDER, Hidden(OTHER)]})))
    parts = {name.replace("xl/", folder): usual.read(name).decode().replace("xl/", folder) for name in usual.namelist()}
    assert read(zipped(parts)) == ([ALICE], ["line 3 skipped: hidden in the workbook"])


def accounts_or_faults(data, sheet=None):
    reader = OrderFileReader(sheet=sheet, allows_doubtful=True)
    lines = [*reader.feed(data), *reader.finish()]
    return {line.number: line.fault or json.loads(line.text).get("account") for line in lines}, reader.notes


@pytest.mark.parametrize("name", ["libreoffice.ods", "libreoffice.xls"])
def test_errors_hidden_rows_and_merged_cells_are_detected_in_libreoffice_files(name):
    """Row 7 has no account and the formula `=""`, E8 is merged with E9, and row 14 has formulas with results."""
    assert accounts_or_faults(Path(__file__).with_name(name).read_bytes()) == (
        {
            2: "alice",
            4: "cell E4 (column 'Account') holds the error #N/A; correct it",
            7: None,
            8: "merged",
            9: "merged",
            10: "cell D10 (column 'Price') holds the error #DIV/0!; correct it",
            13: "cell E13 (column 'Account') holds the error #REF!; correct it",
            14: "bob",
        },
        [
            "sheets skipped: Cover; only Aufträge & co is read",
            "lines 3, 11, 12 skipped: hidden in the workbook",
            f"line 7: {NO_ACCOUNT}",
        ],
    )


def test_errors_hidden_rows_and_merged_cells_are_detected_in_xlsb_files():
    error, of_formula = (3, b"\x2a"), (11, b"\x07\0\0\2\0\0\0\x1c\x07\0\0\0\0")
    rows = [NAMES, ORDER, ORDER[:4], Hidden(OTHER), ORDER[:4], [*ORDER[:4], error], [*ORDER[:4], of_formula]]
    assert accounts_or_faults(binary_workbook(rows, merged=(1, 2, 4, 4))) == (
        {
            2: "alice",
            3: "alice",
            5: None,
            6: "cell E6 (column 'Account') holds the error #N/A; correct it",
            7: "cell E7 (column 'Account') holds the error #DIV/0!; correct it",
        },
        ["line 4 skipped: hidden in the workbook", f"line 5: {NO_ACCOUNT}"],
    )


def edited(data, old, new, count=1):
    """The workbook with a change in the XML of its parts."""
    parts = ZipFile(BytesIO(data))
    return zipped({name: new.join(parts.read(name).decode().rsplit(old, count)) for name in parts.namelist()})


def with_active(place):
    sheets = {"Yesterday": [NAMES, OTHER], "Today": [NAMES, ORDER], "Cover": [["Hello"]]}
    return workbook(sheets, settings=f'<bookViews><workbookView activeTab="{place}"/></bookViews>')


def test_a_sheet_must_be_chosen_if_the_first_order_sheet_is_not_the_active_one():
    with pytest.raises(InvalidCommandError, match=r"is 'Yesterday', but .* with 'Today' open; choose one with --sheet"):
        read(with_active(1))
    assert accounts_or_faults(with_active(1), "Today")[0] == {2: "alice"}
    assert accounts_or_faults(with_active(1), "Yesterday")[0] == {2: "bob"}
    assert accounts_or_faults(with_active(0))[0] == accounts_or_faults(with_active(2))[0] == {2: "bob"}


def test_the_active_sheet_is_detected_in_an_ods_file():
    rows = ods_row(NAMES) + ods_row(ORDER)
    parts = ZipFile(BytesIO(open_document(f'{rows}</table:table><table:table table:name="B">{rows}')))
    settings = '<all xmlns:c="c"><c:config-item c:name="ActiveTable">B</c:config-item></all>'
    with pytest.raises(InvalidCommandError, match="saved with 'B' open"):
        read(zipped({name: parts.read(name) for name in parts.namelist()} | {"settings.xml": settings}))


def test_a_sheet_that_is_asked_for_must_exist():
    with pytest.raises(InvalidCommandError, match="'Monday' is missing or empty; the sheets are Yesterday, Today"):
        accounts_or_faults(with_active(0), "Monday")
    with pytest.raises(InvalidCommandError, match="not a workbook"):
        accounts_or_faults(b"symbol,side,qty\nACME,buy,1\n", "Monday")


@pytest.mark.parametrize(
    ("settings", "result", "found"),
    [
        ('<calcPr fullCalcOnLoad="1"/>', 0, "cell E2 (column 'Account') holds a formula without a result"),
        ('<calcPr fullCalcOnLoad="1"/>', 7, "7"),
        ("<calcPr/>", 0, "0"),
    ],
)
def test_the_placeholder_zero_of_an_xlsxwriter_formula_is_not_used_as_a_result(settings, result, found):
    rows = [NAMES, [*ORDER[:4], b"<c><f>B9</f><v>%d</v></c>" % result]]
    assert accounts_or_faults(workbook({"Orders": rows}, settings=settings))[0][2].partition(";")[0] == found


def test_a_row_with_zero_height_is_not_sent():
    data = workbook({"Orders": [NAMES, ORDER, OTHER]})
    assert read(edited(data, 'hidden="0"', 'ht="0.1"')) == ([ALICE], ["line 3 skipped: hidden in the workbook"])
    ((number, fault),) = faults(edited(data, 'hidden="0"', 'customHeight="1"'))
    assert (number, "a row without a height" in fault) == (3, True)
    assert len(read(edited(data, 'hidden="0"', 'customHeight="1"', count=3))[0]) == 2


@pytest.mark.parametrize(
    ("code", "shown"), [("00000", "00042"), ('"A-"000', "A-042"), (r"00\-00", "00-42"), ("00", ""), ("0", "")]
)
def test_an_account_cell_is_refused_if_its_number_format_changes_the_shown_text(code, shown):
    cell = b'<c s="1"><v>42</v></c>'
    found, _ = accounts_or_faults(workbook({"Orders": [NAMES, ["ACME", "Buy", cell, 5, cell]]}, number_format=code))
    fault = f"cell E2 (column 'Account') shows {shown}, but holds the number 42"
    assert found[2].partition(";")[0] == (fault if shown else "42")


def ods_row(values, attributes="", last=""):
    cell = '<table:table-cell office:value-type="string"><text:p>{}</text:p></table:table-cell>'
    return f"<table:table-row {attributes}>{''.join(map(cell.format, values))}{last}</table:table-row>"


@pytest.mark.parametrize(
    ("attributes", "text", "fault"),
    [
        ('office:value-type="error"', "<text:p>#NV</text:p>", "the error #NV"),
        ('office:value-type="float" office:value="0"', "<text:p>Err:502</text:p>", "the error Err:502"),
        ("", "", "a formula without a result"),
    ],
)
def test_errors_and_filtered_rows_are_detected_in_ods_files_of_other_programs(attributes, text, fault):
    filtered = ods_row(OTHER, 'table:visibility="filter" table:number-rows-repeated="2"')
    cell = f'<table:table-cell table:formula="of:=X()" {attributes}>{text}</table:table-cell>'
    rest = ods_row([], 'table:visibility="collapse" table:number-rows-repeated="1048000"', "<table:table-cell/>")
    rows = f"{ods_row(NAMES)}<table:table-row-group>{filtered}</table:table-row-group>{ods_row(ORDER[:4], last=cell)}"
    found, notes = accounts_or_faults(open_document(rows + rest))
    assert (list(found), notes) == ([4], ["lines 2, 3 skipped: hidden in the workbook"])
    assert found[4].startswith(f"cell E4 (column 'Account') holds {fault}")


def test_one_value_in_the_last_row_is_refused_with_its_cell():
    with pytest.raises(InvalidCommandError, match="cell E1048576 of the sheet 'Orders'"):
        read(workbook({"Orders": [NAMES, ORDER, [b'<c r="E1048576"><v>1</v></c>']]}))


@pytest.mark.parametrize(
    ("code", "value", "percent"),
    [("0%", 0.05, "5"), ("0.0%;[Red]-0.0%", 0.07, "7"), ("0%", 0.01125, "1.125"), ('0.0"%"', 5, "5"), (r"0\%", 5, "5")],
)
def test_a_percent_format_counts_only_in_a_column_of_percents(code, value, percent):
    cells = [f'<c s="1"><v>{number}</v></c>'.encode() for number in (0.65, value)]
    rows = [[*NAMES[:4], "trailing_percent", "type"], [*ORDER[:3], *cells, "stop"]]
    (order,), _ = read(workbook({"Orders": rows}, number_format=code))
    assert (order["price"], order["trailing_percent"]) == ("0.65", percent)


def stops_in_ods(cell, shown="5%", *, row="", column="", field="trailing_percent", more=""):
    """An .ods file of a stop whose last cell has the attributes `cell`. `row` and `column` are theirs."""

    def texts(*words):
        return "".join(
            f'<table:table-cell office:value-type="string"><text:p>{one}</text:p></table:table-cell>' for one in words
        )

    def style(name, based_on):
        return f'<style:style style:name="{name}" style:family="table-cell" style:{based_on}/>'

    sign = "<number:number/><number:text>%</number:text>"
    own = f'<number:number-style style:name="N1">{sign}</number:number-style>' + style("sign", 'data-style-name="N1"')
    own += style("child", 'parent-style-name="percent"') + style("loop", 'parent-style-name="loop"')
    shared = f'<number:percentage-style style:name="N2">{sign}</number:percentage-style>'
    rows = f'<table:table-column table:number-columns-repeated="4"/><table:table-column {column}/>'
    rows += f"<table:table-row>{texts(*NAMES[:3], 'type', field)}</table:table-row>"
    order = texts("ACME", "sell", "1", "stop")
    rows += f"<table:table-row {row}>{order}<table:table-cell {cell}><text:p>{shown}</text:p></table:table-cell>"
    rows += "</table:table-row>" + (more and f"<table:table-row>{order}{more}</table:table-row>")
    return open_document(rows, own, shared + style("percent", 'data-style-name="N2"'))


PERCENTAGE = 'office:value-type="percentage" office:value="0.05"'
FLOAT = 'office:value-type="float" office:value="0.05"'


@pytest.mark.parametrize(
    ("data", "count"),
    [
        pytest.param(stops_in_ods(PERCENTAGE, ""), 1, id="type"),
        pytest.param(stops_in_ods(PERCENTAGE, row='table:number-rows-repeated="1100"'), 1100, id="repeated"),
        pytest.param(stops_in_ods(f'{FLOAT} table:style-name="percent"', "%5"), 1, id="style"),
        pytest.param(stops_in_ods(f'{FLOAT} table:style-name="child"', "5<text:s/>%"), 1, id="parent"),
        pytest.param(stops_in_ods(FLOAT, column='table:default-cell-style-name="percent"'), 1, id="column"),
        pytest.param(stops_in_ods(FLOAT, row='table:default-cell-style-name="percent"'), 1, id="row"),
        pytest.param(stops_in_ods('office:value-type="float" office:value="5" table:style-name="sign"'), 1, id="sign"),
        pytest.param(
            stops_in_ods(f'{PERCENTAGE} table:number-rows-spanned="2"', more="<table:covered-table-cell/>"),
            2,
            id="merged",
        ),
    ],
)
def test_the_type_and_the_style_of_an_ods_cell_say_whether_it_is_a_percentage(data, count):
    assert [order["trailing_percent"] for order in read(data)[0]] == ["5"] * count


@pytest.mark.parametrize("style", ["", 'table:style-name="loop"'])
@pytest.mark.parametrize("shown", ["5%", "%5", "5<text:s/>%", "<text:span>5%</text:span>"])
def test_an_unexplained_percent_sign_in_an_ods_cell_is_refused_only_in_a_column_of_percents(shown, style):
    ((number, said),) = faults(stops_in_ods(f"{FLOAT} {style}", shown))
    assert (number, "cell E2" in said, "not formatted as a percentage" in said) == (2, True, True)
    assert read(stops_in_ods(f"{FLOAT} {style}", shown, field="stop_price"))[0][0]["stop_price"] == "0.05"


@pytest.mark.parametrize("code", ["[h]:mm:ss", "yyyy-mm-dd"])
@pytest.mark.parametrize("value", [1799160000, -(2**63), 3_000_000, 999_999, -99_999, -1, "1E+300"])
def test_a_date_out_of_range_in_an_unused_column_is_ignored(code, value, capfd):
    rows = [[*NAMES, "Note"], [*ORDER, f'<c s="1"><v>{value}</v></c>'.encode()]]
    assert read(workbook({"Orders": rows}, number_format=code))[0] == [ALICE]
    assert capfd.readouterr().err == ""


def test_a_newer_error_value_in_an_unused_column_is_ignored():
    assert read(workbook({"Orders": [[*NAMES, "Note"], [*ORDER, b'<c t="e"><v>#SPILL!</v></c>']]}))[0] == [ALICE]
