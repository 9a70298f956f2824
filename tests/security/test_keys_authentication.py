"""Which requests are remembered, and for how long; whose key is good now."""

from random import Random

import pytest

from raftbook.errors import BusyError, ProblemError
from raftbook.security.authentication import WINDOW_NS, Authenticator, NonceMemory, SignedClaim
from raftbook.security.signing import ApiKey, derive_public_key, format_key, sign, text_to_sign
from raftbook.vocabulary.records import KeyRecord
from raftbook.vocabulary.types import Role

NOW = 1_700_000_000_000_000_000
HOUR = 3_600 * 10**9
SECRET = bytes(range(32))
READ = ApiKey(Role.READ, "read0001", SECRET)
TRADE = ApiKey(Role.TRADE, "trade001", SECRET[::-1])


def claim(nonce="n" * 16, timestamp=NOW, key_id=TRADE.key_id, signature=""):
    return SignedClaim(key_id, timestamp, nonce, signature)


class TestNonceMemory:
    def test_a_replay_is_detected_while_its_timestamp_is_in_the_window(self):
        memory = NonceMemory()
        assert memory.add(claim(), NOW)
        for later in (0, 1, WINDOW_NS // 2, WINDOW_NS):
            assert not memory.add(claim(), NOW + later)

    def test_a_different_key_timestamp_or_nonce_is_not_a_replay(self):
        memory = NonceMemory()
        assert memory.add(claim(), NOW)
        assert memory.add(claim(key_id="trade002"), NOW)
        assert memory.add(claim(timestamp=NOW + 1), NOW)
        assert memory.add(claim(nonce="m" * 16), NOW)

    @pytest.mark.parametrize("seed", range(3))
    def test_a_nonce_is_kept_while_its_timestamp_is_still_acceptable(self, seed):
        numbers, memory, now = Random(seed), NonceMemory(), NOW
        kept: list[SignedClaim] = []
        for number in range(2_000):
            now += numbers.randrange(WINDOW_NS // 50)
            new = claim(f"nonce-{number:011}", now + numbers.randrange(-WINDOW_NS, WINDOW_NS + 1))
            assert memory.add(new, now)
            kept = [old for old in [*kept, new] if abs(now - old.timestamp) <= WINDOW_NS]
            assert not memory.add(numbers.choice(kept), now)
        assert len(kept) <= len(memory) < 2 * len(kept)

    def test_old_nonces_expire_and_a_full_memory_refuses_new_ones_as_busy(self):
        memory = NonceMemory(most=3)
        for number in range(3):
            assert memory.add(claim(f"nonce-{number:011}"), NOW)
        with pytest.raises(BusyError, match=r"^this node has too many signed .* try again in a moment$") as busy:
            memory.add(claim(), NOW)
        assert busy.value.retry_after_s == 1
        assert not memory.add(claim("nonce-00000000000"), NOW), "a copy is told as such"
        later = NOW + 3 * WINDOW_NS
        assert memory.add(claim(timestamp=later), later)
        assert len(memory) == 1

    def test_setting_the_clock_back_does_not_allow_a_replay(self):
        memory = NonceMemory()
        assert memory.add(claim(), NOW)
        later = NOW + 10 * WINDOW_NS
        assert memory.add(claim(timestamp=later), later)
        assert not memory.add(claim(), NOW)

    def test_a_request_from_a_fast_clock_does_not_block_earlier_timestamps(self):
        memory, fast = NonceMemory(), NOW + HOUR
        assert memory.add(claim(timestamp=fast), NOW, fast)
        assert memory.add(claim(timestamp=fast + HOUR), NOW, fast + HOUR)
        assert [memory.has_forgotten(fast + step * WINDOW_NS) for step in (-1, 0, 1)] == [False, True, False]

    def test_a_time_window_whose_nonces_were_dropped_stays_marked_as_forgotten(self):
        memory, times = NonceMemory(), [NOW + hours * HOUR for hours in (1, 2, 3)]
        for fast in times:
            assert memory.add(claim(timestamp=fast), NOW, fast)
        assert [memory.has_forgotten(time) for time in (NOW, *times)] == [False, True, True, False]

    def test_earlier_timestamps_stay_usable_when_the_clock_reaches_a_window_of_dropped_nonces(self):
        memory = NonceMemory()
        for fast in (NOW + HOUR, NOW + 2 * HOUR):
            assert memory.add(claim(timestamp=fast), NOW, fast)
        assert not memory.add(claim(timestamp=NOW + HOUR), NOW + HOUR + WINDOW_NS)
        assert memory.add(claim(), NOW)

    @pytest.mark.parametrize(("count", "is_forgotten"), [(1024, False), (1025, True)])
    def test_after_1024_windows_of_dropped_nonces_all_earlier_times_count_as_forgotten(self, count, is_forgotten):
        memory = NonceMemory()
        for number in range(1, count + 2):
            assert memory.add(claim(timestamp=NOW + number * HOUR), NOW, NOW + number * HOUR)
        assert memory.has_forgotten(NOW + HOUR // 2) == is_forgotten


class TestAuthenticator:
    @pytest.fixture
    def keys(self):
        return {
            key.key_id: KeyRecord(key.key_id, "desk", key.role, ("alice",), derive_public_key(key.secret), 5)
            for key in (READ, TRADE)
        }

    @pytest.fixture
    def authenticator(self, keys):
        return Authenticator("n1.7", keys.get)

    def signed(self, node="n1.7", **changes):
        given = claim(**changes)
        text = text_to_sign(node, "GET", "/v1/orders", given.timestamp, given.nonce, b"")
        return given._replace(signature=sign(TRADE.secret, text))

    def check(self, authenticator, signed, now=NOW, *rivals):
        record = authenticator.check_claim(signed, now, rivals=rivals)
        request = {"method": "GET", "target": "/v1/orders", "body": b""}
        authenticator.check_signature(signed, record, **request, now=now, rivals=rivals)
        return record

    def outcome(self, authenticator, signed, *clocks):
        try:
            self.check(authenticator, signed, *clocks)
        except ProblemError as problem:
            return problem.code
        return "taken"

    def test_setting_the_clock_back_changes_the_node_incarnation_that_signatures_cover(self, authenticator):
        first = self.signed()
        self.check(authenticator, first)
        self.check(authenticator, self.signed(timestamp=NOW + HOUR), NOW + HOUR)
        assert authenticator.incarnation == "n1.7"
        assert self.outcome(authenticator, self.signed(nonce="m" * 16), NOW) == "signature_invalid"
        assert authenticator.incarnation == "n1.7-1"
        assert self.outcome(authenticator, self.signed("n1.7-1", nonce="m" * 16), NOW) == "taken"
        assert self.outcome(authenticator, first, NOW) == "signature_invalid"

    def test_a_constant_clock_error_does_not_fill_the_nonce_memory(self, authenticator):
        for now in range(NOW, NOW + 100 * WINDOW_NS, WINDOW_NS):
            self.check(authenticator, self.signed(timestamp=now), now - HOUR, now)
        assert len(authenticator._nonces) <= 3

    def test_clients_with_two_different_clocks_are_both_accepted(self, authenticator):
        for now in range(NOW, NOW + 20 * WINDOW_NS, WINDOW_NS):
            for timestamp in (now + HOUR, now):
                assert self.outcome(authenticator, self.signed(timestamp=timestamp), now, now + HOUR) == "taken"

    @pytest.mark.parametrize("seed", range(3))
    def test_new_requests_are_accepted_and_replays_refused_however_clocks_jump(self, authenticator, seed):
        numbers, now, errors, taken = Random(seed), NOW, [0, 0], []
        for number in range(150):
            now += numbers.randrange(WINDOW_NS // 2)
            if numbers.random() < 0.2:
                errors[numbers.randrange(2)] = numbers.choice([0, 0, -1, 1]) * numbers.randrange(8 * WINDOW_NS)
            clocks = [now + error for error in errors]
            timestamp = numbers.choice(clocks) + numbers.randrange(-WINDOW_NS, WINDOW_NS + 1)
            for _ in range(2):
                new = self.signed(authenticator.incarnation, timestamp=timestamp, nonce=f"nonce-{number:011}")
                if (outcome := self.outcome(authenticator, new, *clocks)) != "signature_invalid":
                    break
            assert outcome == "taken"
            taken.append(new)
            timely = [old for old in taken if any(abs(old.timestamp - clock) <= WINDOW_NS for clock in clocks)]
            assert self.outcome(authenticator, numbers.choice(timely), *clocks) in ("replayed", "signature_invalid")
        assert authenticator.incarnation != "n1.7"

    @pytest.mark.parametrize(
        ("timestamp", "advice"),
        [
            (NOW // 10**9, "in seconds, but it must be in nanoseconds"),
            (NOW // 10**6, "in milliseconds, but it must be in nanoseconds since the epoch; multiply it by 1,000,000$"),
            (NOW // 10**3, "in microseconds"),
            (NOW - 7 * 10**9, r"7\.0 s behind this node's clock .* correct the clock"),
            (NOW + HOUR + 7 * 10**9, r"7\.0 s ahead of the cluster's clock .* correct the clock"),
            (0, "correct the clock"),
        ],
    )
    def test_a_wrong_timestamp_gets_advice_on_its_unit_or_its_clock(self, authenticator, timestamp, advice):
        with pytest.raises(ProblemError, match=advice) as caught:
            self.check(authenticator, self.signed(timestamp=timestamp), NOW, NOW + HOUR)
        assert caught.value.code == "timestamp_outside_window"

    def test_a_signature_is_accepted_only_once(self, authenticator, keys):
        assert self.check(authenticator, self.signed()) is keys[TRADE.key_id]
        with pytest.raises(ProblemError) as caught:
            self.check(authenticator, self.signed())
        assert (caught.value.status, caught.value.code) == (401, "replayed")

    def test_a_very_late_body_is_reported_as_too_slow_instead_of_replayed(self, authenticator):
        late, record = self.signed(), authenticator.check_claim(self.signed(), NOW)
        self.check(authenticator, self.signed(nonce="o" * 16))
        later = NOW + 3 * WINDOW_NS
        self.check(authenticator, self.signed(timestamp=later, nonce="m" * 16), later)
        with pytest.raises(ProblemError, match="took too long to arrive"):
            authenticator.check_signature(late, record, method="GET", target="/v1/orders", body=b"", now=later)
        assert authenticator.incarnation == "n1.7"

    @pytest.mark.parametrize("off_ns", [-WINDOW_NS, WINDOW_NS])
    def test_the_timestamp_window_includes_its_ends_and_not_a_nanosecond_more(self, authenticator, off_ns):
        self.check(authenticator, self.signed(timestamp=NOW + off_ns))
        beyond = off_ns + (1 if off_ns > 0 else -1)
        with pytest.raises(ProblemError, match=r"5\.0 s (ahead of|behind)") as caught:
            self.check(authenticator, self.signed(timestamp=NOW + beyond, nonce="m" * 16))
        assert caught.value.code == "timestamp_outside_window"

    def test_an_invalid_signature_does_not_use_up_its_nonce(self, authenticator):
        """Else anybody could use up the nonces of others, or the room for them."""
        wrong = self.signed()._replace(signature="A" * 86)
        with pytest.raises(ProblemError) as caught:
            self.check(authenticator, wrong)
        assert caught.value.code == "signature_invalid"
        self.check(authenticator, self.signed())

    def test_a_cached_token_is_refused_for_a_different_key_with_the_same_id(self, authenticator, keys):
        assert authenticator.check_token(format_key(READ)) is keys[READ.key_id]
        keys[READ.key_id] = keys[READ.key_id]._replace(public_key=derive_public_key(bytes(32)))
        with pytest.raises(ProblemError, match="or its secret is wrong"):
            authenticator.check_token(format_key(READ))

    def test_a_revoked_or_deleted_key_is_noticed_on_the_next_check(self, authenticator, keys):
        record = authenticator.check_token(format_key(READ))
        assert authenticator.current(record) is record
        keys[READ.key_id] = record._replace(revoked_at=9)
        for ask in (lambda: authenticator.check_token(format_key(READ)), lambda: authenticator.current(record)):
            with pytest.raises(ProblemError) as caught:
                ask()
            assert caught.value.code == "key_revoked"
        del keys[READ.key_id]
        with pytest.raises(ProblemError, match="no longer exists"):
            authenticator.current(record)

    def test_the_token_cache_is_bounded(self, authenticator, monkeypatch):
        monkeypatch.setattr("raftbook.security.authentication._MOST_TOKENS", 1)
        for _ in range(3):
            authenticator.check_token(format_key(READ))
        assert len(authenticator._public_keys) == 1
