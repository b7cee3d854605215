"""The Jobs of the Helm chart, which run before and after each installation, upgrade and rollback."""
