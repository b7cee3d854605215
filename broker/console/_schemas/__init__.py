"""The console's views of a schema registry, and producing with its schemas."""
