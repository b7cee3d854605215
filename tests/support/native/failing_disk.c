/* A disk that hangs or fails. Preloaded into a broker (LD_PRELOAD), it affects writes and syncs of the files below
   FAILING_DISK: they wait while the file FAILING_DISK.hangs exists, and give EIO while FAILING_DISK.fails does. */
#define _GNU_SOURCE
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static char prefix[PATH_MAX], hangs[PATH_MAX], fails[PATH_MAX];

__attribute__((constructor)) static void name_files(void) {
    const char *disk = getenv("FAILING_DISK");
    if (!disk) return;
    snprintf(prefix, sizeof prefix, "%s/", disk);
    snprintf(hangs, sizeof hangs, "%s.hangs", disk);
    snprintf(fails, sizeof fails, "%s.fails", disk);
}

static int is_refused(int file) {
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (!*prefix || readlink(link, path, sizeof path - 1) < 0 || strncmp(path, prefix, strlen(prefix))) return 0;
    while (access(hangs, F_OK) == 0) usleep(20000);
    if (access(fails, F_OK)) return 0;
    errno = EIO;
    return 1;
}

ssize_t write(int file, const void *data, size_t size) {
    return is_refused(file) ? -1 : syscall(SYS_write, file, data, size);
}

ssize_t pwrite64(int file, const void *data, size_t size, off64_t position) {
    return is_refused(file) ? -1 : syscall(SYS_pwrite64, file, data, size, position);
}

int fsync(int file) {
    return is_refused(file) ? -1 : (int)syscall(SYS_fsync, file);
}
