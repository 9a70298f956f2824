"""The kinds of violation in a life of the client."""

from tests.client.lives.life import Life


def kinds_of_violations(life: Life) -> set[str]:
    return {violation.partition(":")[0] for violation in life.violations}
