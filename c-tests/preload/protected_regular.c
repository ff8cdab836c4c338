/*
 * A library to preload, which makes open(2) behave as if every directory were sticky and fs.protected_regular were set:
 * O_CREAT fails on a regular file of another user, even for root. See proc_sys_fs(5).
 */
#undef _FORTIFY_SOURCE /* which would define open as an inline function */

#include <errno.h>
#include <fcntl.h>
#include <stdarg.h>
#include <sys/stat.h>
#include <unistd.h>

int open(const char *path, int flags, ...)
{
    struct stat existing;
    va_list arguments;
    mode_t mode;

    if ((flags & O_CREAT) == 0)
        return openat(AT_FDCWD, path, flags);

    if (stat(path, &existing) == 0 && S_ISREG(existing.st_mode) && existing.st_uid != geteuid()) {
        errno = EACCES;
        return -1;
    }

    va_start(arguments, flags);
    mode = va_arg(arguments, mode_t);
    va_end(arguments);
    return openat(AT_FDCWD, path, flags, mode);
}
