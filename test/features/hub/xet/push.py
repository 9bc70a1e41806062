"""Pushes several times from one process, as a training job does. Its arguments are a folder and two repositories."""

import sys
from pathlib import Path

from huggingface_hub import HfApi

folder, first, second = Path(sys.argv[1]), sys.argv[2], sys.argv[3]
api = HfApi()
for repository in (first, second):
    api.create_repo(repository)
    api.upload_folder(repo_id=repository, folder_path=folder)

# Nearly all chunks of this file were sent before, in xorbs that the server has discarded since.
longer = b"header" + (folder / "f32.safetensors").read_bytes()
api.upload_file(repo_id=first, path_in_repo="longer.bin", path_or_fileobj=longer)
