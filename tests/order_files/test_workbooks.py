"""A workbook gives the orders that its author sees."""

from __future__ import annotations

import pytest

from raftbook.errors import InvalidCommandError
from tests.order_files.made_workbooks import Hidden, open_document, workbook
from tests.order_files.test_forms import ALICE, faults, read

NAMES = ["Symbol", "Side", "Qty", "Price", "Account"]
ORDER = ["ACME", "Buy", 100, "99.50", "alice"]
OTHER = ["ACME", "Sell", 5, 101, "bob"]
NOT_AVAILABLE = b'<c t="e"><f>NA()</f><v>#N/A</v></c>'


@pytest.mark.parametrize(("price", "text"), [(99.125, "99.1250"), (99.25, "99.25"), (1.5, "1.5"), (2.0, "2")])
def test_numbers_are_exact(price, text):
    data = workbook({"Orders": [NAMES, ["ACME", "Buy", 100, price, "alice"]]})
    assert read(data, 1000) == ([{**ALICE, "price": text}], [])


def test_a_number_does_not_decide_what_a_text_means():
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
def test_a_cell_without_its_value_is_refused_with_its_place(cell, fault):
    ((number, said),) = faults(workbook({"Orders": [NAMES, OTHER, [*ORDER[:4], cell]]}))
    assert number == 3
    assert said.startswith(f"cell E3 (column 'Account') {fault}")


def test_a_row_of_errors_is_not_an_empty_row():
    assert [number for number, _ in faults(workbook({"Orders": [NAMES, [NOT_AVAILABLE] * 5, ORDER]}))] == [2]


def test_errors_in_skipped_columns_and_formulas_with_results_do_no_harm():
    formulas = [b'<c t="str"><f>A1</f><v>alice</v></c>', b'<c t="str"><f>""</f><v/></c>']
    data = workbook({"Orders": [[*NAMES, "TIF", "Name"], [*ORDER[:4], *formulas, NOT_AVAILABLE]]})
    assert read(data) == ([ALICE], ["column 'Name' skipped: a command has no such field"])


def test_hidden_rows_are_left_out_and_named():
    data = workbook({"Orders": [NAMES, Hidden(OTHER), ORDER, Hidden([NOT_AVAILABLE]), Hidden([])]})
    assert read(data) == ([ALICE], ["lines 2, 4 skipped: hidden in the workbook"])
    with pytest.raises(InvalidCommandError, match="no orders; line 2 skipped: hidden"):
        read(workbook({"Orders": [NAMES, Hidden(OTHER)]}))


def test_a_merged_cell_counts_for_each_of_its_rows():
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


def test_another_format_says_what_it_cannot_show():
    orders, (note,) = read(open_document([NAMES, ORDER]))
    assert orders == [ALICE]
    assert note.startswith("hidden rows count as orders in this format")
    ((_, fault),) = faults(open_document([NAMES, [*ORDER[:4], ""]]))
    assert fault.startswith("cell E2 (column 'Account') is empty or holds an error")
