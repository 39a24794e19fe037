"""For the tour of `flotilla dev --demo`, which needs no package but Python: in the place of kazoo."""
