/* Unreadable sectors. Preloaded into a broker (LD_PRELOAD), it reads the file BAD_SECTORS, whose lines name an inode and
   its first and last bad byte. Like Linux, a read returns the bytes before them, and gives EIO if there are none. */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

/* How many of `size` bytes at `at` can be read; -1 for none. */
static ssize_t readable(int file, size_t size, off64_t at) {
    char lines[4096] = "";
    struct stat found;
    if (!size || at < 0 || fstat(file, &found) || !S_ISREG(found.st_mode)) return size;
    int list = syscall(SYS_openat, AT_FDCWD, getenv("BAD_SECTORS"), O_RDONLY);
    if (list < 0) return size;
    syscall(SYS_read, list, lines, sizeof lines - 1);
    syscall(SYS_close, list);
    long long inode, first, last;
    int used;
    for (char *line = lines; sscanf(line, "%lld %lld %lld%n", &inode, &first, &last, &used) == 3; line += used) {
        if (inode != (long long)found.st_ino || at > last || at + (long long)size <= first) continue;
        if (at >= first) return errno = EIO, -1;
        size = first - at;
    }
    return size;
}

#define REAL(name) ((__typeof__(name) *)dlsym(RTLD_NEXT, #name))

ssize_t read(int file, void *data, size_t size) {
    ssize_t count = readable(file, size, lseek64(file, 0, SEEK_CUR));
    return count < 0 ? -1 : REAL(read)(file, data, count);
}

ssize_t pread64(int file, void *data, size_t size, off64_t at) {
    ssize_t count = readable(file, size, at);
    return count < 0 ? -1 : REAL(pread64)(file, data, count, at);
}

/* The broker reads into one buffer. */
ssize_t preadv64v2(int file, const struct iovec *parts, int n, off64_t at, int flags) {
    ssize_t count = readable(file, parts->iov_len, at);
    struct iovec part = {parts->iov_base, count};
    if (count < 0 && flags & RWF_NOWAIT) errno = EAGAIN; /* it is not in the page cache */
    return count < 0 ? -1 : REAL(preadv64v2)(file, &part, 1, at, flags);
}

ssize_t sendfile64(int to, int file, off64_t *at, size_t size) {
    ssize_t count = readable(file, size, at ? *at : -1);
    return count < 0 ? -1 : REAL(sendfile64)(to, file, at, count);
}
