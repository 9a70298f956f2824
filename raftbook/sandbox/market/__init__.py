"""What is traded, and who trades it. A sandbox uses this, and so does an exchange in memory."""
