"""Eight writers append to one table at the same time; then rows are deleted and files compacted."""

from concurrent.futures import ThreadPoolExecutor

import pyarrow as pa
from deltalake import DeltaTable, write_deltalake

TABLE = "s3://delta/runs"
OPTIONS = {"AWS_ALLOW_HTTP": "true"}
WRITERS = 8


def append(writer):
    write_deltalake(TABLE, pa.table({"writer": [writer] * 3, "step": [1, 2, 3]}), mode="append", storage_options=OPTIONS)


def rows():
    return sorted(DeltaTable(TABLE, storage_options=OPTIONS).to_pyarrow_table(engine="datafusion").column("writer").to_pylist())


append(0)
with ThreadPoolExecutor(WRITERS) as pool:
    list(pool.map(append, range(1, WRITERS + 1)))
assert rows() == [writer for writer in range(WRITERS + 1) for _ in range(3)], rows()

table = DeltaTable(TABLE, storage_options=OPTIONS)
assert table.version() == WRITERS, table.version()
table.delete("writer = 3")
table.optimize.compact()
assert table.vacuum(retention_hours=0, enforce_retention_duration=False, dry_run=False)
assert len(rows()) == 3 * WRITERS, rows()
