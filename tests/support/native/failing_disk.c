/* A disk that hangs or fails. Preloaded into a broker (LD_PRELOAD), it affects the calls on FAILING_DISK and below.

   A call waits while the file FAILING_DISK.hangs names its kind: write, sync, read, send, open, close, stat or name.
   With the word "once" only the first does, and with "slow" each waits 300 ms.
   A call that waits creates FAILING_DISK.hanging.
   Writes and syncs give EIO while FAILING_DISK.fails exists. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static char disk[PATH_MAX], hangs[PATH_MAX], hanging[PATH_MAX], fails[PATH_MAX];

__attribute__((constructor)) static void name_files(void) {
    const char *path = getenv("FAILING_DISK");
    if (!path) return;
    snprintf(disk, sizeof disk, "%s", path);
    snprintf(hangs, sizeof hangs, "%s.hangs", path);
    snprintf(hanging, sizeof hanging, "%s.hanging", path);
    snprintf(fails, sizeof fails, "%s.fails", path);
}

static int is_ordered(const char *word) {
    char order[128] = "";
    int file = syscall(SYS_openat, AT_FDCWD, hangs, O_RDONLY);
    if (file < 0) return 0;
    syscall(SYS_read, file, order, sizeof order - 1);
    syscall(SYS_close, file);
    return strstr(order, word) != NULL;
}

static int path_is_refused(const char *kind, const char *path) {
    size_t length = strlen(disk);
    if (!length || strncmp(path, disk, length) || (path[length] && path[length] != '/')) return 0;
    if (is_ordered(kind)) {
        int first = syscall(SYS_openat, AT_FDCWD, hanging, O_WRONLY | O_CREAT | O_EXCL, 0644);
        if (first >= 0) syscall(SYS_close, first);
        if (is_ordered("slow"))
            usleep(300000);
        else if (first >= 0 || !is_ordered("once"))
            while (is_ordered(kind)) usleep(20000);
    }
    if (!strstr("write sync", kind) || access(fails, F_OK)) return 0;
    errno = EIO;
    return 1;
}

static int is_refused(const char *kind, int file) {
    char link[32], path[PATH_MAX] = "";
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    return *disk && readlink(link, path, sizeof path - 1) > 0 && path_is_refused(kind, path);
}

#define WRAP(result, name, parameters, refused, ...)                \
    result name parameters {                                        \
        static __typeof__(name) *real;                              \
        if (!real) real = dlsym(RTLD_NEXT, #name);                  \
        return refused ? -1 : real(__VA_ARGS__);                    \
    }

WRAP(ssize_t, write, (int f, const void *data, size_t n), is_refused("write", f), f, data, n)
WRAP(ssize_t, pwrite64, (int f, const void *data, size_t n, off64_t at), is_refused("write", f), f, data, n, at)
WRAP(int, fsync, (int f), is_refused("sync", f), f)
WRAP(int, fdatasync, (int f), is_refused("sync", f), f)
WRAP(ssize_t, read, (int f, void *data, size_t n), is_refused("read", f), f, data, n)
WRAP(ssize_t, pread64, (int f, void *data, size_t n, off64_t at), is_refused("read", f), f, data, n, at)
WRAP(ssize_t, preadv64v2, (int f, const struct iovec *parts, int n, off64_t at, int flags), is_refused("read", f),
     f, parts, n, at, flags)
WRAP(ssize_t, sendfile64, (int to, int f, off64_t *at, size_t n), is_refused("send", f), to, f, at, n)
WRAP(int, close, (int f), is_refused("close", f), f)
WRAP(int, stat64, (const char *path, struct stat64 *found), path_is_refused("stat", path), path, found)
WRAP(int, lstat64, (const char *path, struct stat64 *found), path_is_refused("stat", path), path, found)
WRAP(int, fstat64, (int f, struct stat64 *found), is_refused("stat", f), f, found)
WRAP(int, statvfs64, (const char *path, struct statvfs64 *found), path_is_refused("stat", path), path, found)
WRAP(int, mkdir, (const char *path, mode_t mode), path_is_refused("name", path), path, mode)
WRAP(int, rename, (const char *path, const char *to), path_is_refused("name", path), path, to)
WRAP(int, unlink, (const char *path), path_is_refused("name", path), path)

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    int mode = va_arg(rest, int);
    va_end(rest);
    return path_is_refused("open", path) ? -1 : syscall(SYS_openat, AT_FDCWD, path, flags | O_LARGEFILE, mode);
}
