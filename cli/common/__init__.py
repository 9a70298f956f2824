"""What commands share: their options, the connection to a cluster, and the causes of failures."""
