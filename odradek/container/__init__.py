"""The image's entry point and health check: they run services that were written for the common Kafka images.

`start` has `configuration` make a `plan`, which `service` runs. `tools` stands in for those images' commands.
`hooks` are the Jobs of the Helm chart.
"""
