"""Generated schemas, evolutions and damaged payloads, on which the two decoders must agree."""
