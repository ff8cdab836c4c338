/* Makes opendir(3) refuse /proc itself, as a security module can, while the directories of the processes stay readable. */

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>

DIR *opendir(const char *path)
{
    int fd;

    if (strcmp(path, "/proc") == 0) {
        errno = EACCES;
        return NULL;
    }

    fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    return fd < 0 ? NULL : fdopendir(fd);
}
