"""Read endpoints for a venue's operator: schedules, payouts, positions, all accounts, and the totals of money."""
