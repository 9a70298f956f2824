"""The commands of the core. They import slow modules only when they run."""
