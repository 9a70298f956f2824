"""Code that commands share: options, the connection to a cluster, and the diagnosis of failures."""
