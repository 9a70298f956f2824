"""Rosters as people keep them."""

import re
from decimal import Decimal
from functools import partial

import pytest

from raftbook.errors import InvalidCommandError
from raftbook.extras.classroom.naming import read_group
from raftbook.extras.classroom.owners import KnownKey, Owners
from raftbook.extras.classroom.people import Roster, check_owners, mark_done
from raftbook.extras.classroom.roster import read_roster
from raftbook.vocabulary.types import KEY_NAME_PATTERN
from tests.extras.files.orders.made_workbooks import workbook
from tests.support.number_cases import IN_OTHER_UNITS, NO_NUMBERS, READ

ASSETS = {"USD": 2, "1INCH": 0}


def read(text, *for_all, encoding="utf-8"):
    return read_roster(text.encode(encoding), ASSETS, for_all, encoding=encoding)


def accounts(text):
    return [person.account for person in read(text).people]


def amounts(text, *for_all):
    return [{one.asset: one.amount for one in person.deposits} for person in read(text, *for_all).people]


def test_deposits_are_refused_if_an_incomplete_history_could_hide_earlier_ones():
    mark_done(read("name\nJosé\n"), {}, is_complete=False)
    with pytest.raises(InvalidCommandError, match="could be paid again"):
        mark_done(read("name\nJosé\n", "5USD"), {}, is_complete=False)


def test_derived_account_names_stay_the_same_across_releases():
    assert accounts("name\nJosé García\nJose Garcia\n李\nO'Neil\n") == [
        "jose-garcia-72db",
        "jose-garcia-304f",
        "li-42a1",
        "oneil-c341",
    ]


def test_roster_files_with_different_layouts_and_encodings_give_the_same_person():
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


def test_adding_a_row_does_not_change_the_accounts_of_other_people():
    before = accounts("name,email\nAnna,a@example.edu\nJosé,")
    assert accounts("name,email\nAnna,b@example.edu\nJose,\nAnna,a@example.edu\nJosé,")[2:] == before
    assert accounts("id,name\n1,Ben\n2,Cy")[1:] == accounts("id,name\n1,Cy")
    assert "counts as a row number" in " ".join(read("id,name\n307,Kim Lee").notes)
    twins = read("name\nAnna\nBen\nAnna")
    assert len({person.account for person in twins.people}) == 3
    assert twins.people[0].account == accounts("name\nAnna")[0]


def test_an_amount_in_a_cell_overrides_the_default_deposit():
    assert amounts('name,USD\nA,"2,000"\nB,\nC,0', "1000USD", "51INCH") == [
        {"USD": "2000.00", "1INCH": "5"},
        {"USD": "1000.00", "1INCH": "5"},
        {"1INCH": "5"},
    ]


def test_an_ambiguous_or_invalid_roster_is_refused_with_the_reason():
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
        ("name,USD (€)\nA,5", (), "the sign € does not fit USD"),
        ("name,USD (thousands)\nA,5", (), "the unit thousands does not fit USD"),
        ("name,Cash (€)\nA,5", (), "may hold amounts"),
        ('name,USD\nA,"9,500 $"', (), "can mean 9500 or 9.5"),
        ("name;USD\nA;9,500", (), "can mean 9500 or 9.5"),
        ("name,USD\n,5", (), "has no name"),
        ("name\nA\n---", (), "has no name"),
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


def test_amounts_in_common_number_formats_are_read_correctly():
    def amount(text):
        (person,) = read_roster(f"name;EUR\nA;{text}".encode(), {"EUR": 3}, ()).people
        return Decimal(person.deposits[0].amount)

    positive = {text: Decimal(number) for text, number in READ.items() if Decimal(number) > 0}
    assert {text: amount(text) for text in positive} == positive
    for text in (*(READ.keys() - positive.keys()), *NO_NUMBERS, *IN_OTHER_UNITS):
        with pytest.raises(InvalidCommandError, match="does not fit" if text in IN_OTHER_UNITS else "not an amount"):
            amount(text)


def test_a_column_or_option_can_specify_its_asset_by_currency_sign_or_code():
    for name in ("$", "Cash ($)", "USD ($)", "Deposit in USD", "USD (cash)", "starting_balance_usd"):
        assert amounts(f"name,{name},1INCH (shares)\nA,5,2") == [{"USD": "5.00", "1INCH": "2"}], name
    for text in ("$1000", "USD 1000", "1,000USD", "1e3 USD"):
        assert amounts("name\nA", text) == [{"USD": "1000.00"}], text


GRADEBOOKS = {
    "Canvas": (
        (
            "Student,ID,SIS User ID,SIS Login ID,Section,Money quiz (81),Current Score\n,,,,,Manual Posting,\n"
            '    Points Possible,,,,,10.00,(read only)\n"Roe, Ann",4101,9001,ar,B,9,90\n"Sum, Ben",4102,,bs,B,8,80\n'
            '"Student, Test",4199,,5e1f,B,,'
        ),
        ["line 2 skipped: no name", "line 3 skipped: the points", "line 6 skipped: a test student"],
    ),
    "Canvas in another language": (
        "Student,ID,SIS Login ID,Prov (81)\nMöjliga poäng,,,10\nAnn Roe,4101,ar,9\nBen Late,,,",
        ["line 2 skipped: the points"],
    ),
    "Classroom": (
        (
            "Last Name,First Name,Email Address,EXAM\nDate,,,4 Sep\nPoints,,,20\nClass average,,,17\n"
            "Roe,Ann,a@example.edu,18\nPoints,Ben,b@example.edu,16"
        ),
        ["lines 2, 3 skipped: the points", "line 4 skipped: a total", "columns with grades skipped: EXAM"],
    ),
    "Classroom, with labels as addresses": (
        "Last Name,First Name,Email Address,Essay\n,,Points,20\nRoe,Ann,a@example.edu,18\nDoe,Ben,,16",
        ["line 2 skipped: the points"],
    ),
    "Blackboard": (
        "Last Name,First Name,Username,Student ID\nRoe,Ann,ar,9001\nDoe,Ben,bd,9002\nLi_PreviewUser,Cy,cl_previewuser,",
        ["line 4 skipped: a test student"],
    ),
    "Brightspace": (
        "OrgDefinedId,Last Name,First Name,Email\n#1,Roe,Ann,\n#2,Doe,Ben,\n#3,ZZStudent,ZZDemo,",
        ["line 4 skipped: a test student"],
    ),
    "with weights": ("name,Quiz,Exam\nweight,0.3,0.7\nAnn,8,9\nBen,7,6", ["line 2 skipped: the points"]),
    "by hand": ("name,USD\nAnn,5\nBen,5\nTotal (2 students),10\nAverage:,5", ["lines 4, 5 skipped: a total"]),
}


@pytest.mark.parametrize("platform", GRADEBOOKS)
def test_rows_that_are_not_people_are_skipped_and_reported(platform):
    text, notes = GRADEBOOKS[platform]
    roster = read(text, "5USD")
    assert [re.search("Ann|Ben|$", person.name)[0] for person in roster.people] == ["Ann", "Ben"]
    assert [note for note in notes if note not in "\n".join(roster.notes)] == []


def test_people_whose_names_begin_with_weight_are_not_skipped():
    roster = read("name\nweight1\nweight2\nWeight 3\nAnn", "5USD")
    assert [person.name for person in roster.people] == ["weight1", "weight2", "Weight 3", "Ann"]


def test_the_order_of_two_id_columns_does_not_change_the_derived_account():
    assert accounts("name,ID,SIS User ID\nA,4101,9001") == accounts("name,SIS User ID,ID\nA,9001,4101")
    assert accounts("name,ID,SIS User ID\nA,1,9001") == accounts("name,ID\nA,9001")


def test_a_row_with_an_explicit_account_is_never_skipped_as_a_test_entry():
    assert accounts("name,account\nTest Student,trial") == ["trial"]


def second_import(first, second, *, is_revoked=False, keys=(), funded=(), **options):
    """The notes on the rows `second`, after the rows `first` have got their keys."""
    names = "name,email,id,account\n"
    people = read(names + first).people if first else []
    given = [KnownKey("k1", one.key_name, True, [one.account], is_revoked) for one in people]
    roster = read(names + second)
    check_owners(roster, Owners(["house", None], [*given, *keys], funded), **options)
    return "\n".join(roster.notes)


ANNA = "Anna Müller,am@example.edu,7001,anna"


@pytest.mark.parametrize(
    "row",
    [ANNA, "Anna Meier,AM@example.edu,,anna", '"Muller, Anna",,,anna', "Anna Müller,new@example.edu,07001,anna"],
)
def test_a_person_keeps_their_account_when_their_row_is_corrected(row):
    assert second_import(ANNA, row) == ""


@pytest.mark.parametrize(
    "row",
    ["Anna Roe,,,anna", "Anna Müller,other@example.edu,,anna", "Anna Müller,,7002,anna", "Al,a@example.edu,7001,anna"],
)
def test_an_account_can_be_reassigned_only_after_its_key_is_revoked(row):
    with pytest.raises(InvalidCommandError, match=r"line 2: an earlier roster gave the account anna .* the key k1"):
        second_import(ANNA, row)
    assert "was given to somebody with another name" in second_import(ANNA, row, is_revoked=True)


def test_a_roster_cannot_claim_an_account_of_the_venue_or_of_another_key():
    maker = KnownKey("k2", "bot", True, ["maker"], False)
    for account, words in (("fees", "fees"), ("house", "fees"), ("default", "no account"), ("maker", "key 'bot'")):
        with pytest.raises(InvalidCommandError, match=f"line 2: the account {account} .*{words}"):
            second_import("", f"A,,,{account}", keys=[maker])
    assert second_import(ANNA, ANNA, keys=[maker._replace(accounts=["anna"])]) == "", "she has a second key"


def test_an_account_whose_owner_is_in_doubt_needs_an_option_unless_the_roster_or_the_card_is_repeated():
    old_key = KnownKey("k0", "roster:anna", True, ["anna"], False)
    assert "does not know by whom (anna)" in second_import("", ANNA, keys=[old_key])
    for first, second, funded in (("", ANNA, ["anna"]), ("Zoe\nBen", "Cy\nZoe", [])):
        with pytest.raises(InvalidCommandError, match="add --used-accounts"):
            second_import(first, second, funded=funded)
        assert "warning" in second_import(first, second, funded=funded, used_accounts=True)
    second_import("Zoe\nBen", "Cy\nZoe", is_revoked=True)
    assert "lines 3, 4: warning: an earlier roster has" in second_import("Zoe\nBen", "Cy\nZoe\nBen"), "a latecomer"
    second_import("Anna", "Zoe\nCy\nAnna")  # An import that was interrupted after its first account.
    assert second_import("Anna\nBen", "Ben\nAnna") == second_import(ANNA, f"Cy\n{ANNA}") == ""


def test_the_name_of_a_key_is_valid_and_does_not_show_the_person():
    (person,) = read(f"name,email,id,account\nAnna,am@example.edu,7001,{'x' * 36}").people
    assert KEY_NAME_PATTERN.fullmatch(person.key_name)
    assert re.fullmatch(r"roster:x+@[0-9a-f.]+", person.key_name)


CLASSROOM = (
    'identifier,github_username,github_id,name\n"Roe, Ann",ar,2501,\n"Doe, Ben",bd,2502,benbo\n"Li, Cy",cl,2503,'
)
CHOICES = {
    "GitHub Classroom": (CLASSROOM, ["Roe, Ann/", "Doe, Ben/", "Li, Cy/"]),
    "with ids": ("identifier,name\ns4711,\ns4712,Ben", ["s4711/s4711", "Ben/s4712"]),
    "with addresses": ("identifier,name\na@x.edu,\nb@x.edu,Ben", ["a@x.edu/a@x.edu", "Ben/b@x.edu"]),
    "Microsoft Forms": (
        "ID,Email,Name,Your name,Your email address\n1,anonymous,,Ann,a@x.edu\n2,anonymous,,Ben,b@x.edu",
        ["Ann/a@x.edu", "Ben/b@x.edu"],
    ),
    "Google Forms": (
        "Timestamp,Username,What is your first name?,Last name (as on your card)\n1/2/26,a@x.edu,Ann,Roe",
        ["Ann Roe/a@x.edu"],
    ),
    "one value for all": ("Person,Name2,email\nx,Ann,t@x.edu\nx,Ben,t@x.edu\nx,Cy,t@x.edu", ["Ann/", "Ben/", "Cy/"]),
    "one of two is empty": ("Name,Full name,email\n,Ann,n/a\n,Ben,n/a\n,Cy,c@x.edu", ["Ann/", "Ben/", "Cy/c@x.edu"]),
    "a role in each row": ("Your name,Role\nAnn,Student\nBen,Student", ["Ann/", "Ben/"]),
    "a family": ("Name;Vorname\nRoe;Ann\nRoe;Ben\nRoe;Cy", ["Ann Roe/", "Ben Roe/", "Cy Roe/"]),
    "one role": ("Your name,Role\nAnn,Student\nBen,Teacher", ["Ann/", "Ben/"]),
    "a title above a form": ("Students\nYour name,School email\nAnn,a@x.edu\nBen,", ["Ann/a@x.edu", "Ben/"]),
    "PowerSchool": ('Student_Number,LastFirst\n4711,"Roe, Ann"', ["Roe, Ann/4711"]),
    "only LastFirst": ('LastFirst\n"Roe, Ann"', ["Roe, Ann/"]),
    "a person called Sum": ("name\nAnn\nSum\nBen\nTotal", ["Ann/", "Sum/", "Ben/"]),
    "Sum beside a subtotal": ("No,name,USD\n1,Ann,5\n2,Sum,\n,Total,5\n3,Ben,5", ["Ann/", "Sum/", "Ben/"]),
    "numbered empty rows": ("No,Name,Paid\n1,Ann,TRUE\n2,,FALSE", ["Ann/"]),
}


@pytest.mark.parametrize("source", CHOICES)
def test_columns_are_detected_by_their_content(source):
    text, people = CHOICES[source]
    assert [f"{one.name}/{one.detail}" for one in read(text).people] == people


def people_of(text, *columns, imported=(), secret=None):
    return read_roster(
        text.encode(), ASSETS, (), None, columns, [one.account for one in imported], secret=secret
    ).people


def test_the_user_can_specify_which_columns_to_use():
    (ann,) = people_of("Class 7b\n学生;Contact;Name\nAnn;a@x.edu;Roe", "name=学生", "E-mail = contact")
    assert (ann.name, ann.detail) == ("Ann", "a@x.edu")
    assert len(people_of("name,email\nAnn,home@x.edu\nBen,home@x.edu", "email=")) == 2


def test_unclear_rows_or_columns_are_refused_instead_of_skipped_or_guessed():
    for text, columns, words in (
        ("name,Pupil\n,Ann\nBen,Ben", (), "line 2: the row has no name; .* 2 'Pupil' .such as 'Ann'"),
        ("name,Number\n,4711\nBen,4712", (), "line 2: the row has no name"),
        (CLASSROOM, ("name=name",), "line 2: the row has no name.*\nline 4: "),
        ("Ann,student\nBen,student\nCy,student\nDi,student", (), "has no name"),
        ("Ann\nBen\nCy\nName\nOle\nZoe", (), "people seem to stand above .* move line 4 to the top"),
        ("C,c@x.edu\nA,a@x.edu\nD,d@x.edu\nname,email\nBen,b@x.edu", (), "people seem to stand above"),
        ("Name,School name\nAnn,Eton\n,Eton\nCy,Rugby", (), "line 3: the row has no name"),
        ("Name,Name (parent)\nAnn,Al\n,Bo\nCy,Di", (), "line 3: the row has no name"),
        ("Your name,Your email\nAnn,a@x.edu\nAnn R,a@x.edu", (), "has a@x.edu too; .*--column.* email=`$"),
        ("Name 1,Name 2\nAnn,Ben", (), "mean the same; .*name=Name 2"),
        ("name,email\nAnn,a@x.edu\nAnn,a@x.edu\nAnn,a@x.edu", (), "line 2 has a@x.edu too; keep one row"),
        ("name\nAnn", ("name=Pupil",), "no such column; the columns are 'name'"),
        ("Pupil\nAnn", ("name=pupl",), "no such column; the columns are 'Pupil'"),
        ("name\nAnn", ("Pupil",), "expected a field and a column"),
    ):
        with pytest.raises(InvalidCommandError, match=words):
            people_of(text, *columns)


@pytest.mark.parametrize(
    ("above", "names", "more"),
    [
        ("Students (7b),\n", "Name,USD", ""),
        ("Students 2026,Fall\n", "Student,USD", ""),
        ("Names 2026\n", "Player,USD", ""),
        ("Login,teacher\n", "Name,USD", ""),
        ("Class 7b\nFall term\n", "Name,USD", ""),
        ("", "Name,USD,Note,Contact by", ",Login,Email"),
        ("", "Player,USD,Team", ",First"),
        ("", "Name,USD,Email (parent)", ",{}@x.edu"),
        ("", "Name,USD,Your email", ",home@x.edu"),
    ],
)
def test_title_rows_and_extra_columns_do_not_affect_accounts_or_deposits(above, names, more):
    def paid(text):
        return [(one.account, one.deposits) for one in read_roster(text.encode(), ASSETS, ["1000USD"]).people]

    text = f"{above}{names}\nOle,500{more.format('a')}\nZoe,700{more.format('b')}"
    assert paid(text) == paid(text.replace(",", ";")) == paid("Name,USD\nOle,500\nZoe,700")


@pytest.mark.parametrize("text", ["Class 7b\nFall term\nName\nOle\nZoe", "Teacher,t@x.edu\nname,email\nOle,\nZoe,z@x"])
def test_title_rows_that_look_like_people_cause_a_warning(text):
    roster = read(text)
    assert [one.name for one in roster.people] == ["Ole", "Zoe"]
    assert any("warning: people seem to stand above" in note for note in roster.notes)


@pytest.mark.parametrize("identifier", ["Roe {}", "s471{}", "{}@x.edu"])
def test_github_profile_names_do_not_affect_accounts(identifier):
    text = f"identifier,github_username,name\n{identifier},ar,{{}}\n{identifier},bd,{{}}"
    first = people_of(text.format("a", "", "b", ""))
    for names in (("", "benbo"), ("annie", "benbo")):
        assert people_of(text.format("a", names[0], "b", names[1]), imported=first) == first


@pytest.mark.parametrize("secret", [None, b"secret"])
def test_an_added_row_or_an_omitted_column_option_never_creates_a_duplicate_account(secret):
    text = "Name,Your email\nAnn,a@x.edu\nBen,b@x.edu\nCy,"
    first = people_of(text, secret=secret)
    assert people_of(f"{text}\nDi,\nEd,", imported=first, secret=secret)[:3] == first
    wide = "Name,a,b,c,d,e,f,Contact\n" + "".join(f"{f'{name},' * 7}{name}@x.edu\n" for name in ("Ann", "Ben"))
    sparse = "Name,Contact\nAnn,a@x.edu\nBen,\nCy,"
    for before, columns, after in (
        (sparse, ("email=Contact",), sparse),
        (wide, ("email=Contact",), wide),
        (wide, ("name=Contact",), wide),
        (text, (), f"{text}\nDi,a@x.edu\nEd,a@x.edu"),
    ):
        first = people_of(before, *columns, secret=secret)
        with pytest.raises(InvalidCommandError, match=f"line 2: an earlier import made the account {first[0].account}"):
            people_of(after, imported=first, secret=secret)
    teacher = people_of("Name\nRoe", secret=secret)
    assert len(people_of("Name,Teacher\nAnn,Roe\nBen,Roe\nCy,Roe", imported=teacher, secret=secret)) == 3


@pytest.mark.parametrize("secret", [None, b"secret"])
def test_reimporting_with_different_columns_never_creates_a_second_account(secret):
    (ben,) = people_of("name\nbenbo", secret=secret)  # Release 0.4 gave only this account.
    for columns in ((), ("name=github_username",)):
        again = people_of(CLASSROOM, *columns, imported=[ben], secret=secret)[1]
        assert (again.account, again.key_name) == (ben.account, ben.key_name)
    for one, other in (((), ("name=github_username",)), (("id=github_id",), ()), (("name=github_username",), ())):
        first = people_of(CLASSROOM, *one, secret=secret)
        assert people_of(CLASSROOM, *one, imported=first, secret=secret) == first
        with pytest.raises(InvalidCommandError, match=f"line 2: an earlier import made the account {first[0].account}"):
            people_of(CLASSROOM, *other, imported=first, secret=secret)
    # A placeholder does not show whose the account is.
    nameless = people_of("name\nanonymous", "name=name", secret=secret)
    with pytest.raises(InvalidCommandError, match="an earlier import made"):
        people_of("name,Your name\nanonymous,Ann", imported=nameless, secret=secret)
    nameless = people_of("name\nx\nx\nx", "name=name", secret=secret)
    with pytest.raises(InvalidCommandError, match="an earlier import made"):
        people_of("name,Your name\nx,Ann\nx,Ben\nx,Cy", imported=nameless, secret=secret)


def with_accounts(text, by_line):
    return "\n".join(f"{row},{({1: 'account'} | by_line).get(at, '')}" for at, row in enumerate(text.split("\n"), 1))


GITHUB = "identifier,github_username,github_id,name\ns10021,ar,2501,Ann Roe\ns10022,,,{}"


@pytest.mark.parametrize("secret", [None, b"secret"])
@pytest.mark.parametrize("other_class", ["name\nCy", "name\nBob Li", "name\nBob Li\nAnn Roe"])
@pytest.mark.parametrize(
    ("text", "columns"),
    [
        (GITHUB, ("id=identifier",)),
        ("id,name\ns10021,Ann Roe\ns10022,{}", ()),
        ("identifier,name\ns10022,{}\ns10023,{}", ()),
    ],
)
def test_filling_in_a_name_after_the_first_import_is_refused_and_the_suggested_fix_works(
    text, columns, other_class, secret
):
    first = people_of(text.format("", ""), *columns, secret=secret)
    known, filled = [*first, *people_of(other_class, secret=secret)], text.format("Bob Li", "Di")
    with pytest.raises(InvalidCommandError) as refused:
        people_of(filled, *columns, imported=known, secret=secret)
    advice = re.findall(r"line (\d).*; add a column account, and write (\S+) in this row", str(refused.value))
    advised = with_accounts(filled, {int(line): account for line, account in advice})
    again = people_of(advised, *columns, imported=known, secret=secret)
    assert [one.account for one in again] == [one.account for one in first]
    keys = [KnownKey("k1", one.key_name, True, [one.account], False) for one in known]
    check_owners(Roster(people=again, notes=[]), Owners([], keys, []))


def test_a_roster_that_would_exceed_the_key_limit_is_refused_as_a_whole():
    roster, others = read("name\nAda\nBob"), [KnownKey("k", "desk", False, [], False)] * 9_998
    own = KnownKey("k1", roster.people[0].key_name, True, [roster.people[0].account], False)
    check_owners(roster, Owners([], [*others, own], []))
    with pytest.raises(InvalidCommandError, match="needs 2 new keys, but the exchange has room for 1; revoke"):
        check_owners(roster, Owners([], [*others, others[0]], []))


def test_a_row_with_an_id_keeps_a_name_based_account_only_if_its_roster_was_imported_by_name():
    text, namesake = GITHUB.format("Bob Li"), people_of("name\nBob Li")
    for columns in ((), ("id=identifier",)):
        with pytest.raises(InvalidCommandError, match=f"^line 3: .* made the account {namesake[0].account}"):
            people_of(text, *columns, imported=namesake)
    released = people_of("name\nAnn Roe\nBob Li")  # Release 0.4 read only these names.
    again = people_of(f"{text}\ns10023,,,Cy", imported=released)
    assert [one.account for one in again[:2]] == [one.account for one in released]
    first = people_of(GITHUB.format(""))
    assert people_of(text, imported=[*first, *namesake]) == first
    assert people_of(with_accounts(text, {3: first[1].account}), imported=first) == first


def test_the_sheet_with_people_is_found_in_a_workbook():
    data = workbook({"Plan": [["week", "login"]], "7b": [["姓名", "ID", "USD"], ["李明", 1042, 12.5]]})
    (person,) = read_roster(data, ASSETS, ()).people
    assert (person.name, person.detail, person.deposits[0].amount) == ("李明", "1042", "12.50")
    with pytest.raises(InvalidCommandError, match="the sheets 7a, 7b all have people"):
        read_roster(workbook({"7a": [["name"], ["A"]], "7b": [["name"], ["B"]]}), ASSETS, ())


def group(text, imported=(), *, secret=b"secret", naming=None, namesakes=False):
    read = partial(read_roster, text.encode(), ASSETS, (), None, ())
    return [person.account for person in read_group(read, imported, secret, naming, namesakes).people]


MIXED = "name,account\nAnn,\nBen,desk7"


@pytest.mark.parametrize(
    ("naming", "begin"), [(None, "trad desk"), ("names", "ann- desk"), ("pseudonyms", "trad trad")]
)
def test_only_an_option_puts_a_name_into_an_account_and_no_option_gives_a_second_account(naming, begin):
    first = group(MIXED, naming=naming)
    assert [account[:4] for account in first] == begin.split()
    for other in (None, "names", "pseudonyms"):
        assert group(MIXED, first, naming=other) == first


def test_a_latecomer_to_an_earlier_group_does_not_show_a_name():
    first = group(MIXED, naming="names")
    *old, late = group(f"{MIXED}\nCy,", first)
    assert (old, late[:7]) == (first, "trader-")
    with pytest.raises(InvalidCommandError, match=r"line 4: .* add --pseudonyms"):
        group(f"{MIXED}\nCy,cy", group(MIXED, naming="pseudonyms"))


def test_without_an_admin_key_only_new_accounts_from_names_need_the_option():
    with pytest.raises(InvalidCommandError, match="with --names"):
        group(MIXED, secret=None)
    first = group(MIXED, secret=None, naming="names")
    assert group(f"{MIXED}\nCy,cy", first, secret=None) == [*first, "cy"]


def test_rows_with_one_name_are_refused_unless_they_are_namesakes():
    text = "name,assignment\nAnn,Essay\nBen,Essay\nann,Quiz"
    for imported in ((), group("name\nAnn")):
        with pytest.raises(InvalidCommandError, match=r"lines 2, 4: 'Ann' is repeated\n.*--namesakes"):
            group(text, imported)
    first = group(text, namesakes=True)
    assert (len({*first}), group(text, first)) == (3, first)


@pytest.mark.parametrize(("name", "encoding", "shown"), [("Łukasz", "cp1250", "£ukasz"), ("Иван", "cp1251", "Èâàí")])
def test_a_roster_in_an_old_code_page_needs_its_encoding(name, encoding, shown):
    data = f"Name;Größe\nAnn;1\n{name};2".encode(encoding, "ignore")
    with pytest.raises(InvalidCommandError, match=f"'{shown}' may be misread; .*CSV UTF-8.*--encoding"):
        read_roster(data, ASSETS, ())
    assert read_roster(data, ASSETS, (), encoding=encoding).people[1].name == name
    assert read_roster(data, ASSETS, (), encoding="cp1252").people[1].name == shown
    for wrong in ("polish", "utf-8", "zlib"):
        with pytest.raises(InvalidCommandError, match=f"cannot be read as '{wrong}'"):
            read_roster(data, ASSETS, (), encoding=wrong)


def test_currency_signs_alone_need_no_encoding():
    (ann,) = read_roster("name;Cash (€)\nAnn;5\xa0€".encode("cp1252"), {"EUR": 0}, ()).people
    assert ann.deposits[0].amount == "5"


@pytest.mark.parametrize(("currency", "advice"), [("USD", "USD=balance` or `--column skip"), ("EUR", "skip")])
def test_the_advice_takes_no_currency_for_a_name_and_no_balance_for_another_asset(currency, advice):
    text = f"customerEmail,currency,balance\na@x.edu,USD,5\nb@x.edu,{currency},7"
    with pytest.raises(InvalidCommandError, match=r"^[^`]* 1 'customerEmail' .such as 'a@x.edu'[^`]*$"):
        people_of(text)
    with pytest.raises(InvalidCommandError, match=f"add `--column {advice}=balance`"):
        people_of(text, "email=customerEmail")
    with pytest.raises(InvalidCommandError, match="line 2: the currency is 'USD', not 1INCH"):
        people_of(text, "email=customerEmail", "1INCH=balance")
