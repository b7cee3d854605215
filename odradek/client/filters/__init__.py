"""The filters of the console and of the commands: texts in a record, and conditions on its JSON value."""
