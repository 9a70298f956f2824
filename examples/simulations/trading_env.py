"""A Gymnasium environment: hold 0.1 BTC or none, and decide every ten seconds. It needs `pip install gymnasium`."""

import gymnasium
import numpy as np

import raftbook

QUANTITY = 0.1


class TradingEnv(gymnasium.Env):
    """The action is the wanted position, 0 or 1. The reward is the gain in USDT, after fees.

    An observation has the last change of the price in percent, and the position.
    """

    def __init__(self):
        self.action_space = gymnasium.spaces.Discrete(2)
        self.observation_space = gymnasium.spaces.Box(np.array([-100, 0], np.float32), np.array([100, 1], np.float32))

    def reset(self, *, seed=None, options=None):
        super().reset(seed=seed, options=options)
        self.close()
        self.exchange = raftbook.in_memory(
            "spot", traders=True, seed=int(self.np_random.integers(2**32)), step_s=5, account="agent"
        )
        self.exchange.deposit("agent", "USDT", 10_000, reference="start")
        self.position = 0
        self.price, self.wealth = self._price_and_wealth()
        return np.array([0, 0], np.float32), {}

    def step(self, action):
        if action != self.position:
            trade = self.exchange.buy if action else self.exchange.sell
            if trade("BTCUSDT", QUANTITY)["status"] == "accepted":
                self.position = int(action)
        self.exchange.advance(seconds=10)
        price, wealth = self._price_and_wealth()
        observation, reward = (
            np.array([100 * (price / self.price - 1), self.position], np.float32),
            wealth - self.wealth,
        )
        self.price, self.wealth = price, wealth
        return observation, reward, False, False, {}

    def close(self):
        if hasattr(self, "exchange"):
            self.exchange.close()

    def _price_and_wealth(self):
        book = self.exchange.book("BTCUSDT", depth=1)
        price = (float(book["bids"][0][0]) + float(book["asks"][0][0])) / 2
        owned = {one["asset"]: float(one["balance"]) for one in self.exchange.balances()}
        return price, owned["USDT"] + owned.get("BTC", 0) * price


gymnasium.register("Trading-v0", lambda **_: TradingEnv(), max_episode_steps=60)

if __name__ == "__main__":
    with gymnasium.make("Trading-v0") as env:
        env.reset(seed=1)
        print(f"buying and holding for ten minutes gains {sum(float(env.step(1)[1]) for _ in range(60)):.2f} USDT")
