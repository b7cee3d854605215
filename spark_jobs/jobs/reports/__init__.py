"""What the reports of topics, segments and reassignments compute, and the pages and files that they write."""
