"""The steps of the soak test that are off, because Flotilla does not have their feature yet.

A change that adds such a feature deletes its rows here. `make soak ENABLE=NAME,...` turns rows on for one run.
"""

DATABASES = "databases that the cluster operates"

# The name of a step: the feature for which it waits, and what it requires.
WAITING = {
    "change_database_password": (DATABASES, "The database gets a new password without a failed request."),
}
