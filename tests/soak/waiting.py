"""The steps and checks of the soak test that are off, because Flotilla does not have their feature yet.

A change that adds such a feature deletes its rows here, and the conditions that name them. `make soak ENABLE=NAME,...` turns rows on for
one run.
"""

DATABASES = "databases that the cluster operates"

# The name of a step or a check: the feature for which it waits, and what it requires.
WAITING = {
    "change_database_password": (DATABASES, "Step: the database gets a new password."),
    "lost_machine_loses_a_minute": (DATABASES, "A lost machine costs at most 60 s of commits, instead of all since the last backup."),
}
