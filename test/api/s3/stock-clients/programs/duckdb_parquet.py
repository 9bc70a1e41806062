"""Writes a partitioned data set with SQL, filters it, and writes it again in its place."""

import os

import duckdb

duckdb.execute(f"""CREATE SECRET (TYPE s3, URL_STYLE 'path', USE_SSL false,
    ENDPOINT '{os.environ["AWS_ENDPOINT_URL"].removeprefix("http://")}',
    KEY_ID '{os.environ["AWS_ACCESS_KEY_ID"]}', SECRET '{os.environ["AWS_SECRET_ACCESS_KEY"]}')""")

SAMPLES = "SELECT range AS step, range % 4 AS run, hash(range) AS noise FROM range({})"
WRITE = f"COPY ({SAMPLES}) TO 's3://duck/samples' (FORMAT parquet, PARTITION_BY run, OVERWRITE_OR_IGNORE)"
COUNT = "SELECT run, count(*), sum(step) FROM 's3://duck/samples/*/*.parquet' WHERE run > 1 GROUP BY run ORDER BY run"

for rows in (2_000_000, 8):
    duckdb.execute(WRITE.format(rows))
    expected = [(run, rows // 4, sum(range(run, rows, 4))) for run in (2, 3)]
    assert duckdb.execute(COUNT).fetchall() == expected, (duckdb.execute(COUNT).fetchall(), expected)
