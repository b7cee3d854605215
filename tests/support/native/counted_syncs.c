/* Counts syncs. Preloaded into a broker (LD_PRELOAD), it appends a byte for each to the file COUNTED_SYNCS. */
#define _GNU_SOURCE
#include <fcntl.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

static int tally = -1;

__attribute__((constructor)) static void open_tally(void) {
    const char *path = getenv("COUNTED_SYNCS");
    if (path) tally = open(path, O_WRONLY | O_APPEND | O_CLOEXEC);
}

int fsync(int file) {
    syscall(SYS_write, tally, ".", 1);
    return syscall(SYS_fsync, file);
}

int fdatasync(int file) {
    syscall(SYS_write, tally, ".", 1);
    return syscall(SYS_fdatasync, file);
}
