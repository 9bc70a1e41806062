"""Uses one Delta table with the library's default settings.

    create        creates the table
    read          reads all data files, and prints the table's version and its rows as JSON
    append NAME   appends the rows "NAME 1", "NAME 2" and so on, one in each commit, until its input is closed

A writer prints each row whose commit has succeeded. After a failure it cannot know whether the commit has happened. So
it records its progress in the table, as Delta Lake's streaming writers do, and looks there before it tries again.
"""

import json
import select
import sys
import time

import pyarrow as pa
from deltalake import CommitProperties, DeltaTable, Transaction, write_deltalake

TABLE = "s3://lake/runs"
OPTIONS = {"AWS_ALLOW_HTTP": "true"}
PAUSE_SECONDS = 0.3


def create():
    DeltaTable.create(TABLE, pa.schema([("row", pa.string())]), storage_options=OPTIONS)


def read():
    table = DeltaTable(TABLE, storage_options=OPTIONS)
    rows = table.to_pyarrow_table(engine="datafusion").column("row").to_pylist()
    print(json.dumps({"version": table.version(), "rows": sorted(rows)}))


def commit(name, number):
    table = DeltaTable(TABLE, storage_options=OPTIONS)
    if table.transaction_version(name) == number:
        print(f"recovered: the commit of {name} {number} had happened", file=sys.stderr, flush=True)
        return
    progress = CommitProperties(app_transactions=[Transaction(name, number)])
    write_deltalake(table, pa.table({"row": [f"{name} {number}"]}), mode="append", commit_properties=progress)


def append(name):
    number = 1
    while not select.select([sys.stdin], [], [], PAUSE_SECONDS)[0]:
        while True:
            try:
                commit(name, number)
                break
            except Exception as error:
                print(f"failed: {error!r}", file=sys.stderr, flush=True)
                time.sleep(PAUSE_SECONDS)
        print(name, number, flush=True)
        number += 1


{"create": create, "read": read, "append": append}[sys.argv[1]](*sys.argv[2:])
