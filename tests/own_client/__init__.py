"""The shared client on a real cluster: leader changes, lost responses, recreated topics and revoked logins."""
