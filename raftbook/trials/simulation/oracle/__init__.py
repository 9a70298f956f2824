"""The naive exchange: a second, simple engine that the real one is compared with."""
