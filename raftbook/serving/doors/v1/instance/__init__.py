"""The endpoints of a participant's instance."""
