"""The reference engine ("oracle"): a second, deliberately simple exchange that the real engine is compared with."""
