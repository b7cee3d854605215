"""The commands that show and change where replicas are, and which of them lead."""
