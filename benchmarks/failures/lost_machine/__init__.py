"""What the failure of one machine of three costs running clients, and that a healthy cluster keeps still."""
