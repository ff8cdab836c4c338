/* Usage: cmap_iteration KEY...
 *
 * Lets an iteration stand at each of these cmap keys, as a client does that is in the middle of a listing. Prints "standing",
 * and moves on when it has read a line. */
#include "observe.h"

#include <corosync/cmap.h>

enum { MOST_KEYS = 8 };

int main(int argc, char **argv)
{
	cmap_handle_t cmap;
	cmap_iter_handle_t iterations[MOST_KEYS];
	char key[CMAP_KEYNAME_MAXLEN + 1];
	int count = argc - 1;

	EXPECT(count <= MOST_KEYS);
	MUST(cmap_initialize(&cmap));
	for (int i = 0; i < count; i++) {
		MUST(cmap_iter_init(cmap, argv[i + 1], &iterations[i]));
		MUST(cmap_iter_next(cmap, iterations[i], key, NULL, NULL));
		EXPECT(strcmp(key, argv[i + 1]) == 0);
	}
	observe("standing");

	getchar();
	for (int i = 0; i < count; i++) {
		EXPECT(cmap_iter_next(cmap, iterations[i], key, NULL, NULL) == CS_ERR_NO_SECTIONS);
		MUST(cmap_iter_finalize(cmap, iterations[i]));
	}
	MUST(cmap_finalize(cmap));
	return 0;
}
