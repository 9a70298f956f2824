"""The simulated markets and their traders, shared by the sandbox and the exchange in memory."""
