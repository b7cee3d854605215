"""What handlers keep from one request to the next. `BrokerContext` holds it, so nothing here knows the context."""
