/* A disk whose syncs take longer. Preloaded into a broker (LD_PRELOAD), it adds to each as many microseconds as the
   file SLOW_SYNCS says at the start. Concurrent syncs wait side by side, as when a file system commits them together. */
#define _GNU_SOURCE
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static unsigned delay_us;

__attribute__((constructor)) static void read_delay(void) {
    const char *path = getenv("SLOW_SYNCS");
    FILE *file = path ? fopen(path, "r") : NULL;
    if (!file) return;
    if (fscanf(file, "%u", &delay_us) != 1) delay_us = 0;
    fclose(file);
}

int fsync(int file) {
    usleep(delay_us);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    usleep(delay_us);
    return syscall(SYS_fdatasync, file);
}
