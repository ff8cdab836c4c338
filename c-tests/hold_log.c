/* Instance 1 hangs in a read of the pipe that is its standard error, and so holds the lock of that pipe: the read needs a
 * page of memory that never comes (userfaultfd(2)). */
#include "observe.h"

#include <linux/userfaultfd.h>
#include <sys/ioctl.h>
#include <sys/syscall.h>

#define INTERVAL_MS 1000

/* Returns a page that the kernel waits for when it writes there. */
static void *absent_page(void)
{
	size_t size = (size_t)sysconf(_SC_PAGESIZE);
	void *page = new_memory(size, MAP_PRIVATE);
	struct uffdio_api api = {UFFD_API, 0, 0};
	struct uffdio_register range = {{(uintptr_t)page, size}, UFFDIO_REGISTER_MODE_MISSING, 0};
	int fd = (int)syscall(SYS_userfaultfd, O_CLOEXEC);

	NEED(fd >= 0 && ioctl(fd, UFFDIO_API, &api) == 0 && ioctl(fd, UFFDIO_REGISTER, &range) == 0, "use userfaultfd");
	return page;
}

int main(void)
{
	unsigned int instance;
	int pipe;

	MUST(sam_initialize(INTERVAL_MS, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(&instance));
	observe("instance %u", instance);
	if (instance == 2) {
		return 0;
	}
	pipe = open("/proc/self/fd/2", O_RDWR);
	NEED(pipe >= 0, "open the pipe");
	MUST(sam_start());
	/* Another reader may take what was written before this one reads it. */
	while (write(pipe, "read by instance 1\n", 19) == 19) {
		EXPECT(read(pipe, absent_page(), 1) != 1);
	}
	return 98;
}
