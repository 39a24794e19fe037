"""Inserts numbered rows at $DATABASE_URL, and appends the outcome of each attempt to $STATE_DIRECTORY/outcomes."""

import itertools
import os
import time

import psycopg2

connection = None
with open(os.environ["STATE_DIRECTORY"] + "/outcomes", "a", buffering=1) as outcomes:
    for number in itertools.count(int(time.monotonic() * 100) % 10**9):  # a restart repeats no number
        try:
            if connection is None:
                connection = psycopg2.connect(os.environ["DATABASE_URL"], connect_timeout=3)
                connection.autocommit = True
            connection.cursor().execute("INSERT INTO numbers VALUES (%s)", (number,))
            outcome = "committed"
        except psycopg2.errors.ReadOnlySqlTransaction:
            connection, outcome = None, "standby"
        except psycopg2.Error:
            connection, outcome = None, "failed"
        print(outcome, number, time.monotonic(), file=outcomes)
        time.sleep(0.02)
