"""The commands of the optional products. The rest of the command line works without this folder."""
