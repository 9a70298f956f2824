"""The ids that the client gives to new orders and lists, so that it can send them again safely."""

import secrets


def random_id() -> str:
    return f"cl-{secrets.token_hex(12)}"
