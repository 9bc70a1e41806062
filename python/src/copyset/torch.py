"""The data set for PyTorch. Only this module needs that package."""

import hashlib
import operator
from array import array
from collections.abc import Callable, Iterable, Sequence
from typing import Any, NamedTuple, SupportsIndex, overload

import torch

from ._checkpoints import parse_folder
from ._connection import ConnectionPerProcess, request_timeout
from ._errors import Error
from ._get_many import download
from ._listing import is_data, list_objects

__all__ = ["Dataset", "Sample"]


class Sample(NamedTuple):
    """An object of a data set. `key` is its whole key in the bucket."""

    key: str
    content: bytes


class Dataset(torch.utils.data.Dataset[Any]):
    """A map-style data set of the objects below the folder `url`. A `DataLoader` reads each batch with one request.

    An item is a `Sample`, or what `transform` returns for it. Folder markers, commits and last files such as
    `_SUCCESS` are no samples. The folder is listed once, and each read returns the content that an object has then.

    Raises `ValueError` if the folder has no samples, and `Error` if another rank of the job has found other keys.
    Reads raise the errors of `copyset.get_many`, and `timeout` is that function's, in seconds.
    """

    keys: Sequence[str]
    """The key of each index, in ascending order."""

    def __init__(
        self,
        url: str,
        transform: Callable[[Sample], Any] | None = None,
        *,
        timeout: float = 60,
        endpoint_url: str | None = None,
        profile: str | None = None,
    ) -> None:
        self.transform = transform
        self._bucket, folder = parse_folder(url)
        self._timeout = timeout
        self._connections = ConnectionPerProcess(endpoint_url, profile, request_timeout(timeout))
        try:
            # This asks the site that will serve the reads, so that a job needs no link to the bucket's home.
            listed = list_objects(self._connections.get(), self._bucket, folder, timeout, {})
            names, bounds = _pack(key.removeprefix(folder) for key, size in listed if is_data(key, size))
        finally:
            self._connections.close()
        if not names:
            raise ValueError(f"s3://{self._bucket}/{folder} has no samples; name a folder that has objects")
        _compare_with_other_ranks(f"s3://{self._bucket}/{folder}", names, bounds)
        self.keys = _Keys(folder, names, bounds)

    def __init_subclass__(cls, **arguments: Any) -> None:
        super().__init_subclass__(**arguments)
        if cls.__getitem__ is not Dataset.__getitem__ and cls.__getitems__ is Dataset.__getitems__:
            raise TypeError("a DataLoader would skip this __getitem__; pass `transform`, or override __getitems__")

    def __len__(self) -> int:
        return len(self.keys)

    def __getitem__(self, index: int) -> Any:
        return self.__getitems__([index])[0]

    def __getitems__(self, indices: Iterable[int]) -> list[Any]:
        keys = [self.keys[operator.index(index)] for index in indices]
        contents = download(self._connections.get(), self._bucket, keys, self._timeout)
        samples = [Sample(key, contents[key]) for key in keys]
        return samples if self.transform is None else [self.transform(sample) for sample in samples]


class _Keys(Sequence[str]):
    """Keeps the keys in two tensors, which all workers share, however they were started.

    A forked worker would copy a list of strings page by page, because reading a string changes its reference count.
    """

    def __init__(self, folder: str, names: bytearray, bounds: array[int]) -> None:
        self._folder = folder
        self._names = torch.frombuffer(names, dtype=torch.uint8)
        self._bounds = torch.frombuffer(bounds, dtype=torch.int64)
        self._indices = range(len(bounds) - 1)

    def __len__(self) -> int:
        return len(self._indices)

    @overload
    def __getitem__(self, index: SupportsIndex) -> str: ...
    @overload
    def __getitem__(self, index: slice) -> list[str]: ...
    def __getitem__(self, index: SupportsIndex | slice) -> str | list[str]:
        if isinstance(index, slice):
            return [self[each] for each in self._indices[index]]
        try:
            position = self._indices[index]
        except IndexError:
            raise IndexError(f"there is no sample {index} in a data set of {len(self)}") from None
        start, end = self._bounds[position : position + 2].tolist()
        return self._folder + bytes(self._names[start:end].tolist()).decode()


def _pack(names: Iterable[str]) -> tuple[bytearray, array[int]]:
    """Returns the joined names, and the offsets at which they begin and end."""
    joined, bounds = bytearray(), array("q", [0])
    for name in names:
        joined += name.encode()
        bounds.append(len(joined))
    return joined, bounds


def _compare_with_other_ranks(url: str, names: bytearray, bounds: array[int]) -> None:
    """Compares a rank's Nth listing of a folder with that of the first rank that has got so far.

    A collective call would hang if only some ranks open the data set, so this uses the job's key-value store.
    """
    job = torch.distributed
    if not job.is_available() or not job.is_initialized():
        return
    # A job with MPI has no such store, and a forked worker must not use its parent's connection to it.
    if job.get_backend() == "mpi" or torch.utils.data.get_worker_info() is not None:
        return
    digest = hashlib.sha256(names)
    digest.update(bounds)
    own = f"{len(bounds) - 1} keys with the hash {digest.hexdigest()[:16]}"
    store = job.distributed_c10d._get_default_store()
    number = store.add(f"copyset/listings/{job.get_rank()}/{url}", 1)
    first = store.compare_set(f"copyset/keys/{number}/{url}", "", own).decode()
    if first != own:
        raise Error(
            f"{url} has changed while the ranks listed it: this one found {own}, and another {first}; wait until the "
            "folder is complete, or create the data set in one rank and send it with `broadcast_object_list`"
        )
