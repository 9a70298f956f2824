"""What nodes say to each other, and their connections."""
