"""An exchange in memory gives receipts too."""

import raftbook
from raftbook.notary.receipts import check_receipt


def test_a_balance_receipt_includes_a_deposit_made_at_the_current_log_time():
    with raftbook.in_memory("spot") as exchange:
        began_at = exchange.log_time_now
        exchange.deposit("newcomer", "USDT", 5, reference="w1")
        assert "balance USDT 5.00" in check_receipt(exchange.balance_receipt("newcomer"), exchange.voters()).text
        assert "balance" not in exchange.balance_receipt("newcomer", before=began_at)
        assert exchange.log_time_now == began_at + 1
