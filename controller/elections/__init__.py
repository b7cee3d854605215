"""Which replica may lead a partition: the rules, and the replicas' reports that they rest on."""
