"""An order pipeline: a producer, a service that checks the orders, and a Spark job that sums them."""
