"""The optional products, one in each folder. A node, an instance and a client run without them."""
