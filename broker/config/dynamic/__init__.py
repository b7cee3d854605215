"""Configs that change while a broker runs: their checks, their stored form, and how they are shown."""
