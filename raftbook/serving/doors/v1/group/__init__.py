"""The endpoints for a group of people: its roster and its ranking."""
