"""Rosters as people keep them."""

from __future__ import annotations

import re

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.group.roster import mark_done, read_roster
from tests.order_files.made_workbooks import workbook

ASSETS = {"USD": 2, "1INCH": 0}


def read(text, *for_all, encoding="utf-8"):
    return read_roster(text.encode(encoding), ASSETS, for_all)


def accounts(text):
    return [person.account for person in read(text).people]


def amounts(text, *for_all):
    return [{one.asset: one.amount for one in person.deposits} for person in read(text, *for_all).people]


def test_no_deposit_is_sent_that_an_incomplete_history_may_have_had():
    mark_done(read("name\nJosé\n"), {}, is_complete=False)
    with pytest.raises(InvalidCommandError, match="could be paid again"):
        mark_done(read("name\nJosé\n", "5USD"), {}, is_complete=False)


def test_the_names_of_accounts_never_change():
    assert accounts("name\nJosé García\nJose Garcia\n李\nO'Neil\n") == [
        "jose-garcia-72db",
        "jose-garcia-304f",
        "li-42a1",
        "oneil-c341",
    ]


def test_every_form_of_a_roster_gives_the_same_person():
    (expected,) = read("name,email,USD\nJosé Müller,jm@example.edu,1500.5").people
    for text, encoding in (
        ('Name,E-Mail,usd\r\nJose\u0301  Müller ,jm@example.edu,"$1,500.50"\r\n,,\r\n', "utf-8-sig"),
        ("Name;Vorname;E-Mail-Adresse;Deposit (USD)\r\nMüller;José;jm@example.edu;1.500,50\r\n", "cp1252"),
        ("Last name\tFirst name\tClass\tEmail address\tUSD\nMüller\tJosé\t7b\tjm@example.edu\t1500,5", "utf-16"),
        ("Full name,First name,email,USD\nJosé Müller,José,jm@example.edu,1500.50\nTotal,,,1500.50", "utf-8"),
    ):
        assert read(text, encoding=encoding).people == [expected], text
    assert read("Class 7b\n\nName\nMüller, Anna\n").people[0].name == "Müller, Anna"
    assert accounts("name\nAnna\nname\nBen") == accounts("name\nAnna\nBen")
    assert accounts("email\nada.l@example.edu")[0].startswith("ada-l-")


def test_a_new_row_moves_nobody_to_another_account():
    before = accounts("name,email\nAnna,a@example.edu\nJosé,")
    assert accounts("name,email\nAnna,b@example.edu\nJose,\nAnna,a@example.edu\nJosé,")[2:] == before
    assert accounts("id,name\n1,Ben\n2,Cy")[1:] == accounts("id,name\n1,Cy")
    twins = read("name\nAnna\nBen\nAnna")
    assert len({person.account for person in twins.people}) == 3
    assert twins.people[0].account == accounts("name\nAnna")[0]
    assert twins.notes == ["lines 2, 4: 'Anna' is repeated; each row gets an account of its own"]


def test_a_cell_takes_the_place_of_the_deposit_for_all():
    assert amounts('name,USD\nA,"2,000"\nB,\nC,0', "1000USD", "51INCH") == [
        {"USD": "2000.00", "1INCH": "5"},
        {"USD": "1000.00", "1INCH": "5"},
        {"1INCH": "5"},
    ]


def test_what_is_in_doubt_is_refused():
    for text, for_all, words in (
        ("Anna\nBen", (), "no row with the column names"),
        ("name\n", (), "no people"),
        ("name\nA", ("1000EUR",), "the assets are USD, 1INCH"),
        ("name\nA", ("1.000USD",), "can mean 1000 or 1"),
        ("name\nA", ("1USD", "2USD"), "named twice"),
        ("name;USD\nA;1.000", (), "line 2: '1.000' can mean"),
        (
            "name,USD\nA,-5\nB,0.0001\nC,€5",
            (),
            "line 2: '-5' is not .*\nline 3: .* 2 decimals\nline 4: .* does not fit",
        ),
        ("name,USD\nA,1,000", (), "more cells"),
        ("name,EUR\nA,5", (), "'EUR' may hold amounts"),
        ("name,Amount\nA,5", (), "'Amount' may hold amounts"),
        ("name,USD,Cash USD\nA,5,5", (), "mean the same"),
        ("name,USD\n,5", (), "has no name"),
        ("name\n---", (), "has no name"),
        ("name\n??", (), "were lost"),
        ("name\n#N/A", (), "cell A2 holds the error"),
        ("name,account\nA,*", (), "is not an account"),
        ("name,account\nA,x\nB,x", (), "line 3: line 2 has the account x too"),
        ("name,email\nA,a@example.edu\nB,A@example.edu", (), "line 3: line 2 has A@example.edu too"),
        ("name,USD\nA,1\nA,2", (), "with other amounts"),
    ):
        with pytest.raises(InvalidCommandError) as refused:
            read(text, *for_all)
        assert re.search(words, str(refused.value)), text


def test_the_sheet_with_people_is_found_in_a_workbook():
    data = workbook({"Plan": [["week", "topic"]], "7b": [["姓名", "ID", "USD"], ["李明", 1042, 12.5]]})
    (person,) = read_roster(data, ASSETS, ()).people
    assert (person.name, person.detail, person.deposits[0].amount) == ("李明", "1042", "12.50")
    with pytest.raises(InvalidCommandError, match="the sheets 7a, 7b all have people"):
        read_roster(workbook({"7a": [["name"], ["A"]], "7b": [["name"], ["B"]]}), ASSETS, ())
