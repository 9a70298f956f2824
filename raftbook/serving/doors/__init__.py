"""The protocols that clients speak. A door turns bytes into commands, and answers into bytes."""
