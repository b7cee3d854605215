"""The group coordinator: classic and consumer groups with their offsets, and share groups.

`coordinator` is the face: it finds the group and hands the request to the coordinator of the group's protocol, in
`classic` (JoinGroup and SyncGroup: the members' leader assigns), `consumer` (KIP-848: the coordinator assigns) or
`share` (KIP-932). The last two have `assignment` in common. `offsets` commits, fetches and removes offsets. `records`
is the stored form, in `__consumer_offsets`, and `loader` reads it.
"""
