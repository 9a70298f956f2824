# Compiled with mypyc.
"""The replicated state of FIX sessions: numbers, names and reports, and no FIX text. SEMANTICS.md has the rules."""
