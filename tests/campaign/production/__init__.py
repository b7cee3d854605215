"""The production profile: a large secured cluster on a real ZooKeeper ensemble. See docs/development/campaign.md."""
