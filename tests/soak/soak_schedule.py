"""Turns a seed into rounds of overlapping steps.

Each step has its own random numbers, so it makes the same choices when a replay leaves out other steps.
"""

import dataclasses
import itertools
import random
from collections.abc import Iterator, Sequence
from typing import Literal

ENVIRONMENTS = ("production", "staging")
Mishap = Literal["", "killed", "twice"]
MISHAPS: Sequence[Mishap] = ("", "", "killed", "twice")


@dataclasses.dataclass(frozen=True)
class Step:
    number: int
    name: str
    delay_s: int  # from the start of its round
    environment: str
    slot: int  # which of the three machines the step prefers
    mishap: Mishap  # what happens to the step's commands
    seed: int

    def __str__(self) -> str:
        return f"step {self.number} {self.name}"


def deal(names: Sequence[str], chance: random.Random) -> Iterator[str]:
    """Yields all names in a random order before it repeats any, so that a short run has many kinds of steps."""
    while True:
        yield from chance.sample(names, len(names))


def rounds(seed: int, project_steps: Sequence[str], cluster_steps: Sequence[str], faults: Sequence[str]) -> Iterator[list[Step]]:
    """Yields rounds without end. Each has a step for each environment, one for the cluster, and two or three faults."""
    chance = random.Random(seed)
    numbers = itertools.count(1)
    for_project, for_cluster, fault = (deal(names, chance) for names in (project_steps, cluster_steps, faults))

    def step(names: Iterator[str], latest_s: int, environment: str) -> Step:
        return Step(next(numbers), next(names), chance.randrange(latest_s), environment, chance.randrange(3), chance.choice(MISHAPS),
                    chance.getrandbits(32))

    while True:
        yield [*(step(for_project, 5, environment) for environment in ENVIRONMENTS), step(for_cluster, 10, chance.choice(ENVIRONMENTS)),
               *(step(fault, 25, chance.choice(ENVIRONMENTS)) for _ in range(chance.randint(2, 3)))]


def only_numbers(all_rounds: Iterator[list[Step]], numbers: set[int]) -> Iterator[list[Step]]:
    """Yields the steps with these numbers, in their original rounds."""
    for steps in itertools.takewhile(lambda steps: steps[0].number <= max(numbers), all_rounds):
        if chosen := [step for step in steps if step.number in numbers]:
            yield chosen


def named_rounds(seed: int, names: Sequence[str]) -> Iterator[list[Step]]:
    """Yields one round for each name, in production and without a mishap."""
    chance = random.Random(seed)
    for number, name in enumerate(names, 1):
        yield [Step(number, name, 0, ENVIRONMENTS[0], chance.randrange(3), "", chance.getrandbits(32))]
