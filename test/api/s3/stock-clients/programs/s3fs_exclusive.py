"""Creates a file only if it does not exist yet, as lock files need it; then works with folders."""

import s3fs

fs = s3fs.S3FileSystem()
with fs.open("files/lock", "xb") as file:
    file.write(b"first")
try:
    with fs.open("files/lock", "xb") as file:
        file.write(b"second")
    raise AssertionError("the file was overwritten")
except FileExistsError:
    assert fs.cat("files/lock") == b"first"

fs.pipe({f"files/run/{at}": str(at).encode() for at in range(20)})
assert len(fs.ls("files/run")) == 20
fs.copy("files/run", "files/copied", recursive=True)
assert fs.cat("files/copied/7") == b"7"
fs.rm(["files/run", "files/copied"], recursive=True)
assert fs.ls("files", refresh=True) == ["files/lock"]
