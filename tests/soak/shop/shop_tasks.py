"""The shop's migration and its cron job. shop_tasks.py migrate|report."""

import os
import sys

from shop_stores import insert, query

if sys.argv[1] == "migrate":
    query("CREATE TABLE IF NOT EXISTS items (kind text, item text, PRIMARY KEY (kind, item))")
else:
    insert("report", os.environ["RUN"])
