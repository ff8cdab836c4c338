"""The factors of a run, and the combinations of them that are tested."""

import itertools
import random
from collections.abc import Iterable

Choice = tuple[str, str]
Combination = dict[str, str]

MOMENTS = ["no", "before", "after"]

# The first value of each factor is that of a plain daemon. "before" and "after" refer to sam_register.
FACTORS = {
    "scenario": ["exit", "crash", "hang", "crash-loop", "stop-and-start", "reload", "upgrade",
                 "term-instance", "term-main", "term-all"],
    "signals": ["default", "caught-before", "caught-after", "ignored-before", "ignored-after",
                "blocked-before", "blocked-after"],
    "recovery": ["restart", "quit"],
    "cluster": ["no", "quorum", "cmap"],
    "health": ["heartbeat", "callback"],
    "thread": ["no", "idle", "serving"],
    "fork_handler": ["no", "yes"],
    "exit_handler": ["no", "yes"],
    "workers": ["no", "yes"],
    "daemon": MOMENTS,
    "close_all": MOMENTS,
    "setuid": MOMENTS,
    "chroot": MOMENTS,
    "non_dumpable": MOMENTS,
    "seccomp": MOMENTS,
    "real_time": MOMENTS,
    "mlockall": MOMENTS,
    "limit": ["no", "files", "real-time", "address-space"],
    "heap": ["small", "large"],
    "tcp": ["no", "yes"],
    "udp": ["no", "yes"],
    "unix": ["no", "yes"],
    "pid_file": ["no", "flock", "fcntl"],
}

PLAIN = {factor: values[0] for factor, values in FACTORS.items()}

# Habits with which the daemon cannot work, whichever library it uses.
CONFLICTS = [
    # It has given up the privilege that it needs later.
    ("setuid=before", "chroot=after"),
    ("setuid=before", "real_time=after"),
    ("seccomp=before", "real_time=after"),
    # The new root directory contains neither the program nor corosync's shared memory.
    ("chroot=before", "scenario=upgrade"),
    ("chroot=after", "scenario=upgrade"),
    ("chroot=before", "cluster=quorum"),
    ("chroot=before", "cluster=cmap"),
    # The buffers of corosync's client libraries exceed RLIMIT_MEMLOCK.
    ("setuid=before", "mlockall=before", "cluster=quorum"),
    ("setuid=before", "mlockall=before", "cluster=cmap"),
    ("setuid=after", "scenario=upgrade", "mlockall=before", "cluster=quorum"),
    ("setuid=after", "scenario=upgrade", "mlockall=before", "cluster=cmap"),
    # A new version that calls daemon(3) races with the exit of the old supervisor, which holds the lock.
    ("scenario=upgrade", "daemon=before", "pid_file=flock"),
    ("scenario=upgrade", "daemon=before", "pid_file=fcntl"),
    # SIGHUP for the process group would kill the main process.
    ("scenario=reload", "signals=default"),
    ("scenario=reload", "signals=caught-after"),
    ("scenario=reload", "signals=ignored-after"),
    ("scenario=reload", "signals=blocked-after"),
]
CONFLICTING = [{tuple(word.split("=")) for word in words} for words in CONFLICTS]


# Combinations of more than two habits that have caused a failure. They run in addition to the pairs.
REGRESSIONS = [
    "scenario=term-all signals=caught-after exit_handler=yes",
    "scenario=crash fork_handler=yes heap=large",
    "scenario=crash-loop fork_handler=yes real_time=before",
    "scenario=term-all signals=caught-before thread=serving",
    "scenario=crash setuid=after mlockall=after health=callback",
    "scenario=crash daemon=after chroot=before recovery=quit",
    "scenario=upgrade setuid=after tcp=yes udp=yes",
    "scenario=upgrade close_all=after tcp=yes",
    "scenario=upgrade daemon=after tcp=yes",
    "scenario=upgrade cluster=cmap exit_handler=yes",
]


def parse(words: str) -> Combination:
    """Returns the plain daemon with the habits in a text such as "scenario=crash tcp=yes"."""
    chosen = dict(word.split("=") for word in words.replace(",", " ").split())
    for factor, value in chosen.items():
        if value not in FACTORS.get(factor, []):
            raise ValueError(f"unknown habit {factor}={value}")
    return PLAIN | chosen


def describe(combination: Combination) -> str:
    """The inverse of parse."""
    return ",".join(f"{factor}={value}" for factor, value in combination.items()
                    if value != PLAIN[factor] or factor == "scenario")


def fits(choice: Choice, others: Iterable[Choice]) -> bool:
    together = {choice, *others}
    return not any(conflict <= together for conflict in CONFLICTING)


def possible_values(factor: str, chosen: Combination) -> list[str]:
    return [value for value in FACTORS[factor] if fits((factor, value), chosen.items())]


def pairs_in(combination: Combination) -> set[frozenset[Choice]]:
    return {frozenset(pair) for pair in itertools.combinations(combination.items(), 2)}


def all_pairs() -> list[tuple[Choice, Choice]]:
    choices = [(factor, value) for factor, values in FACTORS.items() for value in values]
    return [(first, second) for first, second in itertools.combinations(choices, 2)
            if first[0] != second[0] and fits(first, [second])]


def pairwise(seed: int) -> list[Combination]:
    """Returns combinations in which every possible pair of values occurs."""
    generator = random.Random(seed)
    pairs = all_pairs()
    uncovered = {frozenset(pair) for pair in pairs}
    combinations = []

    for pair in pairs:
        if frozenset(pair) in uncovered:
            combination = complete_greedily(dict(pair), uncovered, generator)
            uncovered -= pairs_in(combination)
            combinations.append(combination)
    return combinations


def complete_greedily(chosen: Combination, uncovered: set[frozenset[Choice]], generator: random.Random) -> Combination:
    """Gives each remaining factor the value that covers the most new pairs."""
    for factor in FACTORS:
        if factor in chosen:
            continue
        values = possible_values(factor, chosen)
        generator.shuffle(values)
        gains = [sum(frozenset([(factor, value), other]) in uncovered for other in chosen.items()) for value in values]
        chosen[factor] = values[gains.index(max(gains))]
    return PLAIN | chosen


def at_random(count: int, seed: int) -> list[Combination]:
    """Returns combinations that range from a few habits to nearly all, because one habit can mask another."""
    generator = random.Random(seed)
    combinations = []

    for _ in range(count):
        density = generator.uniform(0.2, 1)
        chosen: Combination = {}
        for factor in FACTORS:
            values = possible_values(factor, chosen)
            is_varied = factor in ("scenario", "signals") or generator.random() < density
            chosen[factor] = generator.choice(values) if is_varied else values[0]
        combinations.append(chosen)
    return combinations
