"""``subscribePattern`` is a Java regular expression."""

from odradek.network.java_regex.pattern import PatternError, compile_java

__all__ = ["PatternError", "compile_java"]
