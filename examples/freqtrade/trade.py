"""freqtrade trades its own SampleStrategy, with its default settings for Binance and without `dry_run`.

    raftbook sandbox run --seed 3295 --symbols BTCUSDT --still -- python trade.py

With this seed, the candles end with the signal on which the strategy buys. Then we raise the price by 5 %, and the
strategy takes its profit. The command `freqtrade` must be on PATH.
"""

import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import httpx2

import raftbook

URL = os.environ.get("RAFTBOOK_SANDBOX") or sys.exit(f"This needs `raftbook sandbox run`:\n\n{__doc__}")
CONFIG = Path(__file__).resolve().with_name("config.json")
COMMAND = ["freqtrade", "trade", f"--config={CONFIG}", "--strategy=SampleStrategy", "--db-url=sqlite://"]
CANDLE_S = 300
NO_SIGNAL = 75

with tempfile.TemporaryDirectory() as folder, raftbook.connect(URL) as client:
    # The sandbox has traded nothing since its start, so its last trade is in the candle after the signal.
    candle = httpx2.get(f"{URL}/api/v3/trades?symbol=BTCUSDT&limit=1").json()[0]["time"] // 1000 // CANDLE_S
    subprocess.run(["freqtrade", "create-userdir", "--userdir=user_data"], cwd=folder, check=True)
    bot = subprocess.Popen(COMMAND, cwd=folder)

    def has_traded(side: str) -> bool:
        time.sleep(0.2)
        if bot.poll() is not None:
            sys.exit("freqtrade has ended; its log says why")
        return any(fill["side"] == side for fill in client.fills(account="freqtrade", limit="all"))

    try:
        while not has_traded("buy"):
            if time.time() // CANDLE_S != candle:
                print("The next candle began before freqtrade saw the signal. Run it again.", file=sys.stderr)
                sys.exit(NO_SIGNAL)
        httpx2.post(f"{URL}/sandbox/price", json={"symbol": "BTCUSDT", "price": "63000"}).raise_for_status()
        while not has_traded("sell"):
            pass
    finally:
        bot.kill()  # This bot has nothing to save. After a SIGTERM during its start, freqtrade may never end.
        bot.wait()
    for fill in client.fills(account="freqtrade", limit="all"):
        print(fill["side"], fill["quantity"], "BTC at", fill["price"])
