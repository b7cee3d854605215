"""Layer 3: the PySpark data source (batch, streaming, sink) and the jobs."""

if __name__ == "spark_jobs":  # imported from a directory on sys.path, not as `odradek.spark_jobs`
    from _odradek_aliases import redirect

    redirect(__name__, __file__)
