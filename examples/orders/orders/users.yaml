# The service's login, for a cluster that has logins. A test shows that these rights suffice.
users:
  service:
    password: {env: SERVICE_PASSWORD}
    consumes: {topics: [orders], groups: [orders-service]}
    produces: {topics: [orders-accepted, orders-dead-letters], transactional-ids: [orders-service-*]}
