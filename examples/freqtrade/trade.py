"""freqtrade trades its own SampleStrategy, unchanged and without `dry_run`. The command `freqtrade` must be on PATH.

With this seed, the candles end with the signal on which the strategy buys. Then we raise the price by 5 %, and the
strategy takes its profit. Meanwhile, http://127.0.0.1:8101/ shows the market.
"""

import subprocess
import sys
import tempfile
import time
from pathlib import Path

from raftbook.sandbox import Sandbox

SEED = 3295
CANDLE_S = 300
CONFIGS = [f"--config={Path(__file__).resolve().with_name(name)}" for name in ("config.json", "sandbox.json")]
COMMAND = ["freqtrade", "trade", *CONFIGS, "--strategy=SampleStrategy", "--db-url=sqlite://"]


def trade(folder: str) -> bool:
    """Returns False if the next candle began before freqtrade saw the signal."""
    candle = time.time() // CANDLE_S
    with Sandbox(port=8101, seed=SEED, symbols="BTCUSDT") as sandbox:
        client = sandbox.client()
        bot = subprocess.Popen(COMMAND, cwd=folder)

        def has_traded(side: str) -> bool:
            time.sleep(0.2)
            if bot.poll() is not None:
                sys.exit("freqtrade has ended; its log says why")
            return any(fill["side"] == side for fill in client.fills(account="freqtrade"))

        try:
            while not has_traded("buy"):
                if time.time() // CANDLE_S != candle:
                    return False
            sandbox.set_price("BTCUSDT", 63_000)
            while not has_traded("sell"):
                pass
        finally:
            bot.terminate()
            bot.wait()
        for fill in client.fills(account="freqtrade"):
            print(fill["side"], fill["quantity"], "BTC at", fill["price"])
        return True


with tempfile.TemporaryDirectory() as temporary:
    subprocess.run(["freqtrade", "create-userdir", "--userdir=user_data"], cwd=temporary, check=True)
    if not (trade(temporary) or trade(temporary)):
        sys.exit("The strategy did not buy: the candles of this seed do not end with its signal.")
