"""How fast are the Spark source, sink and decoders, beside Spark's own connector?"""
