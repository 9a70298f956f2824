"""What the operator of a venue reads: schedules, payouts, positions, all accounts, and the totals of money."""
