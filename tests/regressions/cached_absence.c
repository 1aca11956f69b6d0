// Emulates the cache of an NFS client for knocks: one that was missing stays missing until its directory is opened.
#define _GNU_SOURCE
#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <string.h>

static atomic_bool is_missing;

int open64(const char *path, int flags, ...) {
    va_list rest;
    va_start(rest, flags);
    mode_t mode = flags & O_CREAT ? va_arg(rest, mode_t) : 0;
    va_end(rest);

    bool is_knock = strstr(path, ".knock") != nullptr;
    if (is_knock && is_missing) {
        errno = ENOENT;
        return -1;
    }
    int file = ((typeof(&open64))dlsym(RTLD_NEXT, "open64"))(path, flags, mode);
    if (is_knock && file < 0) {
        is_missing = true;
    }
    return file;
}

DIR *opendir(const char *path) {
    if (strstr(path, "/state/nodes") != nullptr) {
        is_missing = false;
    }
    return ((typeof(&opendir))dlsym(RTLD_NEXT, "opendir"))(path);
}
