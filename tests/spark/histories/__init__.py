"""Generated histories of a topic and its `table` job, compared with a model that shares no code with the product."""
