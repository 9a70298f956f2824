"""The declaration of fields, against the dictionary of FIX 4.4."""

from xml.etree import ElementTree as ET

import pytest

from raftbook.extras.fix.codec import fields
from tests.system.fix_engines.installation import DICTIONARY

pytestmark = pytest.mark.system


def test_each_field_of_an_order_request_is_declared_exactly_once():
    root = ET.parse(DICTIONARY.path).getroot()
    numbers = {field.get("name"): field.get("number") for field in root.find("fields")}
    components = {component.get("name"): component for component in root.find("components")}

    def tags_in(parent):
        for child in parent:
            if child.tag == "component":
                yield from tags_in(components[child.get("name")])
            else:
                yield numbers[child.get("name")]
                yield from tags_in(child)

    requests = [message for message in root.find("messages") if message.get("msgtype") in ("D", "E", "F", "G", "q")]
    refused = [tag for tags in fields.REFUSED.values() for tag in tags]
    declared = [*fields.USED, *fields.COMPARED, *fields.ONLY, *fields.HARMLESS, *refused]
    assert sorted(declared) == sorted({tag for message in requests for tag in tags_in(message)})
    assert {tag: numbers[only.name] for tag, only in fields.ONLY.items()} == {tag: tag for tag in fields.ONLY}
    assert not {*fields.OF_OTHER_VERSIONS} & {*declared}
