"""Writes, filters, lists and deletes a partitioned data set."""

import os

import pyarrow as pa
import pyarrow.compute as pc
import pyarrow.dataset as ds
from pyarrow import fs

s3 = fs.S3FileSystem(endpoint_override=os.environ["AWS_ENDPOINT_URL"], allow_bucket_creation=True)
s3.create_dir("arrow")

runs = pa.table({"year": [2024, 2025, 2025, 2026], "loss": [4.0, 3.0, 2.0, 1.0]})
ds.write_dataset(runs, "arrow/runs", format="parquet", partitioning=["year"], partitioning_flavor="hive", filesystem=s3)
read = ds.dataset("arrow/runs", filesystem=s3, partitioning="hive").to_table(filter=pc.field("year") == 2025)
assert read.to_pydict() == {"loss": [3.0, 2.0], "year": [2025, 2025]}, read


def files(folder):
    found = s3.get_file_info(fs.FileSelector(folder, recursive=True))
    return [info.path for info in found if info.type == fs.FileType.File]


assert files("arrow/runs") == [f"arrow/runs/year={year}/part-0.parquet" for year in (2024, 2025, 2026)], files("arrow")

large = os.urandom(24 * 2**20)  # in several parts
with s3.open_output_stream("arrow/large") as stream:
    stream.write(large)
s3.move("arrow/large", "arrow/moved")
with s3.open_input_file("arrow/moved") as file:
    file.seek(5)
    assert file.read() == large[5:]

s3.delete_dir("arrow/runs")
assert files("arrow") == ["arrow/moved"], files("arrow")
