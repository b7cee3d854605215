"""How records leave the disk: retention, truncation, and the removal of partition directories."""
