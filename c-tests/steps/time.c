/* Waiting and time. After `beat`, the program sends heartbeats while it waits. */
#include "steps.h"

#include <sys/time.h>
#include <sys/timex.h>

int is_beating;
volatile sig_atomic_t is_unhealthy;

void wait_ms(long ms)
{
	long long until_ms = now_ms() + ms;

	while (is_beating && now_ms() < until_ms) {
		execute("heartbeat", CS_OK);
		sleep_ms(is_beating);
	}
	if (now_ms() < until_ms) {
		sleep_ms(until_ms - now_ms());
	}
}

BRIEF(sleep, "[<ms>]", wait_ms(is_end(at) ? 1000000000 : number(&at)))
BRIEF(hang, "", (is_beating = 0, wait_ms(1000000000)))
BRIEF(beat, "[<ms>]", is_beating = is_end(at) ? 20 : (int)number(&at)) /* ms between two heartbeats */
BRIEF(silence, "", is_beating = 0)
BRIEF(set, "<event>", __sync_fetch_and_add(&shared->set[*at & 127], 1))
BRIEF(unhealthy, "", is_unhealthy = 1)
BRIEF(time, "", 0)

/* Waits until a process has executed `set` with the same letter, once for each `await`. */
COMMAND(await, "<event>")
{
	while (shared->set[*at & 127] == 0) {
		wait_ms(1);
	}
	__sync_fetch_and_sub(&shared->set[*at & 127], 1);
}

/* within MS STATEMENT: prints how long the statement took if that is longer. */
COMMAND(within, "<ms> <statement>")
{
	long long most_ms = number(&at), begin_ms = now_ms();

	execute(at, CS_OK);
	if (now_ms() - begin_ms > most_ms) {
		observe("after %lld ms", now_ms() - begin_ms);
	}
}

/* Waits until the parent has ended. */
COMMAND(orphan, "")
{
	while (getppid() == parent) {
		wait_ms(1);
	}
	parent = getppid();
}

/* Uses the processor for so many ms, without a system call. */
COMMAND(compute, "<ms>")
{
	long long until_ms = now_ms() + number(&at);

	while (now_ms() < until_ms) {
		if (is_beating) {
			execute("heartbeat", CS_OK);
		}
	}
}

COMMAND(mark, "")
{
	shared->marked_ms = now_ms();
	shared->used_ms = stat_of(shared->supervisor).processor_ms;
}

/* Prints whether this number of ms has passed since `mark`, and at most 20 s more. */
COMMAND(elapsed, "<ms>")
{
	long long took_ms = now_ms() - shared->marked_ms, least_ms = number(&at);

	observe(took_ms >= least_ms && took_ms < least_ms + 20000 ? "in time" : "after %lld ms", took_ms);
}

/* Prints whether the supervisor has used the processor since `mark`. */
COMMAND(idle, "")
{
	long long used_ms = stat_of(shared->supervisor).processor_ms - shared->used_ms;

	observe("the supervisor is %s", used_ms <= (now_ms() - shared->marked_ms) / 2 ? "idle" : "busy");
}

/* called LEAST MOST: prints how often callbacks and handlers were called since the last time, unless that is as expected. */
COMMAND(called, "<least> <most>")
{
	long least = number(&at), most = number(&at), seen = calls;

	calls = 0;
	if (seen < least || seen > most) {
		observe("called %ld times", seen);
	}
}

/* Changes the wall clock by so many s, for 2 ms. */
COMMAND(clock, "<seconds>")
{
	struct timex there = {.modes = ADJ_SETOFFSET, .time.tv_sec = number(&at)};
	struct timex back = {.modes = ADJ_SETOFFSET, .time.tv_sec = -there.time.tv_sec};

	NEED(adjtimex(&there) >= 0, "set the clock");
	sleep_ms(2);
	EXPECT(adjtimex(&back) >= 0);
}

static void set_timer(int signal, long first_us, long every_us)
{
	struct sigevent event = {.sigev_notify = SIGEV_SIGNAL, .sigev_signo = signal};
	struct itimerspec times = {.it_value.tv_nsec = first_us * 1000, .it_interval.tv_nsec = every_us * 1000};
	timer_t id;

	NEED(timer_create(CLOCK_MONOTONIC, &event, &id) == 0 && timer_settime(id, 0, &times, NULL) == 0, "set a timer");
}

COMMAND(timer, "<signal> <first_us> <every_us>")
{
	int signal = signal_number(&at);
	long first_us = number(&at);

	set_timer(signal, first_us, number(&at));
}

/* Kills this process at a random moment within so many us. */
BRIEF(die_within, "<us>", set_timer(SIGKILL, now_ns() % number(&at) + 1, 0))

/* Sets the timers of setitimer(2), which all go off every 10 ms. */
COMMAND(itimers, "")
{
	const struct itimerval soon = {{0, 10000}, {0, 10000}};

	setitimer(ITIMER_REAL, &soon, NULL);
	setitimer(ITIMER_VIRTUAL, &soon, NULL);
	setitimer(ITIMER_PROF, &soon, NULL);
}
