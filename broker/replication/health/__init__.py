"""What a broker finds out about its replicas, and tells the controller, its next run and the metrics."""
