"""What an archive keeps beside its records, and how a restore brings it back: settings, groups and schemas."""
