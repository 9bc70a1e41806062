"""The callback for the Trainer of transformers. Only this module needs that package, accelerate and s3fs."""

import os
import shutil
import socket
from collections.abc import Callable
from typing import Any

from accelerate.utils import gather_object
from s3fs import S3FileSystem
from transformers import TrainerCallback, TrainerControl, TrainerState, TrainingArguments

from ._checkpoints import keep_best, latest, parse_folder
from ._commit import log_too_small
from ._errors import TooSmall
from ._group import Group
from ._provenance import DataUrls, Notes, RunProvenance
from ._upload import upload

__all__ = ["CommitCallback"]


class CommitCallback(TrainerCallback):
    """Uploads each save to `RUN/checkpoint-N/`, and commits it. A failure stops the training in all processes.

    A checkpoint that the store refuses as too small is only logged. `data`, `notes` and `allow_smaller` are those of
    `copyset.commit`. `notes` may also be a function of the Trainer's state, which all processes call at each save.
    With `load_best_model_at_end`, the best step so far is marked to be kept.
    """

    def __init__(
        self,
        run: str,
        *,
        data: DataUrls = None,
        notes: Notes | Callable[[TrainerState], Notes] = None,
        allow_smaller: bool = False,
        timeout: float = 60,
    ) -> None:
        self._run = "s3://{}/{}".format(*parse_folder(run))
        self._provenance = RunProvenance(data, notes)
        self._allows_smaller = allow_smaller
        self._timeout = timeout
        self._saved_step = 0

    def download_latest(self, args: TrainingArguments) -> str | None:
        """Returns the value for `resume_from_checkpoint`. All processes call this, and each machine gets one copy."""
        is_downloading = args.local_process_index == 0
        group = Group(gather_object, self._run)
        url = group.one(lambda: latest(self._run, timeout=self._timeout))
        if url is None:
            return None
        # Machines may share the output folder. `push_to_hub` leaves out names that begin with an underscore.
        folder = os.path.join(args.output_dir, f"_resumed-{socket.gethostname()}")

        def download() -> None:
            if os.path.exists(folder):
                shutil.rmtree(folder)
            S3FileSystem(use_listings_cache=False).get(url, f"{folder}/", recursive=True)

        group.each(lambda: download() if is_downloading else None)
        return folder

    def on_train_begin(self, args: TrainingArguments, state: TrainerState, *_: Any, **__: Any) -> None:
        self._saved_step = state.global_step

    def on_step_end(self, args: TrainingArguments, state: TrainerState, control: TrainerControl, **_: Any) -> None:
        # A run needs a commit early, and the Trainer cannot save before its first step.
        if state.global_step == 1:
            control.should_save = True

    def on_save(self, args: TrainingArguments, state: TrainerState, *_: Any, **__: Any) -> None:
        step = state.global_step
        # A kill during a second upload of this step would spoil the checkpoint to resume from.
        if step > self._saved_step:
            name = f"checkpoint-{step}"
            folder = os.path.join(args.output_dir, name)
            try:
                upload(
                    folder,
                    self._run + name,
                    step=step,
                    data=self._provenance.data,
                    notes=self._provenance.notes_at(state),
                    allow_smaller=self._allows_smaller,
                    gather=gather_object,
                    timeout=self._timeout,
                )
            except TooSmall as error:
                if state.is_world_process_zero:
                    log_too_small(step, error)
            self._saved_step = step
        # Before the first evaluation, this names no committed checkpoint, and nothing is marked.
        if args.load_best_model_at_end:
            best = f"{self._run}checkpoint-{state.best_global_step}/"
            Group(gather_object, self._run).one(lambda: keep_best(best, self._timeout))
