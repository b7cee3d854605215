"""ZooKeeper as a child process: Apache's server on a JVM, or the embedded one."""
