/* A supervised member of a process group (cpg) of the cluster. SIGUSR1 makes it hang. Prints lines in the form of c-tests/steps. */
#include "observe.h"

#include <corosync/cpg.h>
#include <poll.h>

static void tell(const char *what, long number)
{
	observe("%lld %ld %s %ld", now_ms(), (long)getpid(), what, number);
}

static void fall_silent(int number)
{
	tell("hangs", number);
	hang();
}

/* Prints the new members of the group. */
static void changed(cpg_handle_t handle, const struct cpg_name *group, const struct cpg_address *members, size_t count,
		    const struct cpg_address *left, size_t left_count, const struct cpg_address *joined, size_t joined_count)
{
	(void)handle, (void)group, (void)left, (void)left_count, (void)joined, (void)joined_count;
	tell("members", (long)count);
	for (size_t i = 0; i < count; i++) {
		tell(members[i].nodeid == 2 ? "member-2" : "member", (long)members[i].pid);
	}
}

int main(void)
{
	struct cpg_name group = {6, "libsam"};
	cpg_callbacks_t callbacks = {.cpg_confchg_fn = changed};
	cpg_handle_t handle;
	unsigned int instance;
	struct pollfd news = {.events = POLLIN};

	MUST(sam_initialize(2000, SAM_RECOVERY_POLICY_QUORUM_RESTART));
	MUST(sam_register(&instance));
	on_signal(SIGUSR1, fall_silent);
	MUST(cpg_initialize(&handle, &callbacks));
	MUST(cpg_fd_get(handle, &news.fd));
	MUST(sam_start());
	MUST(cpg_join(handle, &group));
	tell("joined", (long)instance);
	for (;;) {
		if (poll(&news, 1, 100) > 0) {
			MUST(cpg_dispatch(handle, CS_DISPATCH_ALL));
		}
		MUST(sam_hc_send());
	}
}
