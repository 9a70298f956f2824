"""Bodies, frames and problem documents as bytes."""
