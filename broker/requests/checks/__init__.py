"""The checks and look-ups that the handlers of several APIs share."""
