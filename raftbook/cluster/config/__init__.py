"""The TOML files of clusters: their types, how they are read, and what must hold in them."""
