"""`python -m odradek.spark_jobs.jobs JOB ...`, which is what the script of `odradek spark launcher` runs."""

from odradek.spark_jobs.jobs.command import JobGroup

if __name__ == "__main__":
    JobGroup(help="Run one of Odradek's Spark jobs.")()
