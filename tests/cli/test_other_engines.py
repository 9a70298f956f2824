"""`match` reads tables with the habits of other matching engines. All samples are made up."""

import pytest

from raftbook.errors import InvalidCommandError
from tests.support.cli.own_ids import lines, match

TYPES = "type,order_id,side,qty,price,tif,op\nLIMIT,2,B,1,50\nLIMIT,1,B,1,51\n"
IDS = "#order_id,side,qty,price\n#1,B,1,50\n"
TIMES = "timestamp,side,qty,price\n1700000000,B,1,50\n"


@pytest.mark.parametrize(
    ("text", "left", "words"),
    [
        (TYPES + "IOC,3,S,2,51", [50], '"ioc"'),
        (TYPES + "FOK,3,S,2,51,FOK", [51, 50], '"fok"'),
        (TYPES + "IOC,3,S,2,MKT", [], '"market"'),
        (TYPES + "MARKET,3,S,1,0.00", [50], '"market"'),
        (TYPES + "CANCEL,1,B,0,0", [50], ""),
        ("type,id,side,qty,price\nlimit,2,B,1,50\nlimit,1,B,1,51\ncancel,1,,,\nmodify,2,,,49", [49], ""),
        (TYPES + "# Then buy, sell, cancel\n#LIMIT,3,B,1,52\n####", [51, 50], "lines 4, 5, 6 skipped: a comment"),
        ("# action,side,price,qty\naction,side,qty,price\n# First\nNEW,B,1,50", [50], "line 3 skipped: a comment"),
        ("order_id side qty price\n# buy 1 at 50\n#1 B 1 50", [50], "line 2 skipped: a comment"),
        (IDS + "# Rests at 50, 51\n#2,B,1,51", [51, 50], "line 3 skipped: a comment"),
        (TIMES, [50], "1700000000000000000"),
    ],
)
def test_csv_conventions_of_other_matching_engines_are_understood(text, left, words):
    bids, output = match(text)
    assert bids == left
    assert words in output
    assert "rejected" not in output


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ("IOC,3,S,1,51,GTC", "contradicts the time_in_force 'gtc'"),
        ("CANCEL,1,,,,,new", "contradicts the op 'new'"),
        *((row, "rejected") for row in ("LIMIT,3,S,1,0", "IOC,3,S,1,0", "IOC,3,S,1,", "MARKET,3,S,1,0.5")),
        ("#N/A,3,S,1,51", "holds the error #N/A"),
        ('# One, "two\nLIMIT,3,S,1,51\n# three"', "could not be read"),
    ],
)
def test_an_ambiguous_row_is_refused(row, words):
    bids, output = match(TYPES + row)
    assert bids == [51, 50]
    assert words in output


def test_submit_refuses_timestamps_and_points_to_match():
    with pytest.raises(InvalidCommandError, match=r"a record of trades.*`raftbook match`"):
        lines(TIMES)


@pytest.mark.parametrize(("name", "cell"), [("", ""), ("date,", "2099-01-02,"), ("symbol,", "A,")])
def test_submit_enters_no_order_that_is_commented_out(name, cell):
    order, comment = lines(f"{name}side,qty,price\n{cell}buy,1,50\n#{cell}buy,5,60\n")
    assert ("may be a comment" in str(order), "may be a comment" in str(comment)) == (False, True)


def test_a_row_that_may_be_a_comment_runs_only_with_an_option():
    bids, output = match(IDS + "# 2,B,1,51")
    assert (bids, "add --allow-doubtful" in output) == ([50], True)
    assert match(IDS + "# 2,B,1,51", "--allow-doubtful")[0] == [51, 50]


def test_an_old_date_needs_no_option():
    assert match("date,side,qty,price\n2019-03-04,B,1,50")[0] == [50]


def test_a_symbol_in_the_wrong_letter_case_is_explained():
    assert (
        "2 commands refused: there is no instrument a; did you mean A?"
        in (match("symbol,side,qty,price\na,B,1,50\na,B,1,51")[1])
    )
