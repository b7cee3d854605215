"""Differential fuzzing: each parser against an independent implementation (docs/development/fuzzing.md)."""
