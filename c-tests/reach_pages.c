/* A root supervisor, and an instance as user nobody that looks for pages of the supervisor which it was not given: beyond the
 * end of its mappings (mremap(2), remap_file_pages(2)), through /proc, and through descriptors.
 * usage: reach_pages CHILDREN: the number of children that the supervisor makes */
#include "observe.h"

#include <glob.h>

#define NOBODY 65534
#define FILE_PAGES 256

static int probe[2];

/* Prints a line if a page exists. The kernel reads it, and answers with an error where this process would get SIGBUS. */
static void try_page(const void *page, const char *way)
{
	if (page != MAP_FAILED && write(probe[1], page, 1) == 1) {
		observe("reached a page by %s", way);
	}
}

/* Tries all pages of the file behind a mapping, except those mapped by it. */
static void look_beyond(struct mapping own)
{
	size_t page = (size_t)getpagesize();
	/* With an old size of 0, mremap(2) makes a second mapping of the same pages, of any size. */
	char *more = mremap(own.start, 0, page * FILE_PAGES, MREMAP_MAYMOVE);
	char *window = mremap(own.start, 0, page, MREMAP_MAYMOVE);

	for (size_t at = own.length; more != MAP_FAILED && at < page * FILE_PAGES; at += page) {
		try_page(more + at, "mremap");
	}
	for (size_t at = 0; window != MAP_FAILED && at < page * FILE_PAGES; at += page) {
		int is_own = at >= own.offset && at < own.offset + own.length;

		if (!is_own && remap_file_pages(window, page, 0, at / page, 0) == 0) {
			try_page(window, "remap_file_pages");
		}
	}
}

/* Tries the first page of the memory file that a link in /proc names, unless that is the data store. */
static void look_through(const char *link)
{
	char target[256] = "";

	if (readlink(link, target, sizeof(target) - 1) > 0 && strstr(target, "/memfd:sam-data") == NULL &&
	    (strstr(target, "/memfd:") != NULL || strstr(target, "/dev/zero") != NULL)) {
		try_page(mmap(NULL, 1, PROT_READ | PROT_WRITE, MAP_SHARED, open(link, O_RDWR), 0), link);
	}
}

/* Appends the descriptors and the mapped files of a process to links, as far as they can be listed. */
static void add_links(pid_t process, glob_t *links)
{
	const char *directories[] = {"fd", "map_files"};

	for (size_t i = 0; i < 2; i++) {
		char pattern[64];
		int result;

		sprintf(pattern, "/proc/%d/%s/*", (int)process, directories[i]);
		result = glob(pattern, links->gl_pathc > 0 ? GLOB_APPEND : 0, NULL, links);
		EXPECT(result == 0 || result == GLOB_NOMATCH);
	}
}

int main(int argc, char **argv)
{
	struct mapping found[32];
	glob_t links = {0};
	int mappings;

	EXPECT(argc == 2 && pipe(probe) == 0);
	MUST(sam_initialize(0, SAM_RECOVERY_POLICY_RESTART));
	MUST(sam_register(NULL));
	MUST(sam_start());
	NEED(children_of(getppid()).count > 0, "list children");
	while (children_of(getppid()).count != atoi(argv[1]) || stat_of(getppid()).state != 'S') {
		sleep_ms(5);
	}
	NEED(setgid(NOBODY) == 0 && setuid(NOBODY) == 0, "drop root's privileges");
	mappings = find_shared(found, 32, NULL);
	EXPECT(mappings > 0);
	while (mappings-- > 0) {
		look_beyond(found[mappings]);
	}
	add_links(getppid(), &links);
	add_links(getpid(), &links);
	EXPECT(links.gl_pathc > 0);
	for (size_t i = 0; i < links.gl_pathc; i++) {
		look_through(links.gl_pathv[i]);
	}
	observe("looked everywhere");
	MUST(sam_stop());
	return 0;
}
