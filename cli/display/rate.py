"""Measures how fast a counter grows."""

from collections import deque
from typing import Final

HISTORY_LENGTH: Final = 120


class Rate:
    """The growth per second over the last `window_s`. `history` holds its value at each of the last readings."""

    def __init__(self, window_s: float = 2.0) -> None:
        self._window_s = window_s
        self._readings: deque[tuple[float, int]] = deque()
        self.history: deque[float] = deque(maxlen=HISTORY_LENGTH)

    def read(self, value: int, at_s: float) -> None:
        """Adds a reading. If it is lower than the last one, the counter has started again. O(1) amortized."""
        readings = self._readings
        if readings and value < readings[-1][1]:
            readings.clear()
        readings.append((at_s, value))
        # Keep one reading from before the window, so that the whole window is covered.
        while len(readings) > 2 and readings[1][0] <= at_s - self._window_s:
            readings.popleft()
        if len(readings) > 1:
            self.history.append(self.per_s)

    @property
    def per_s(self) -> float:
        """The current rate per second. It is 0 until there are two readings."""
        if len(self._readings) < 2:
            return 0.0
        (first_s, first), (last_s, last) = self._readings[0], self._readings[-1]
        return (last - first) / (last_s - first_s) if last_s > first_s else 0.0
