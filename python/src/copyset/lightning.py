"""The callback for PyTorch Lightning. Only this module needs that package."""

from collections.abc import Callable
from typing import Any

from lightning.pytorch import Trainer
from lightning.pytorch.callbacks import Checkpoint
from lightning.pytorch.plugins.io import AsyncCheckpointIO

from ._checkpoints import parse_folder
from ._commit import Save, log_too_small
from ._errors import Error, TooSmall
from ._provenance import DataUrls, Notes, RunProvenance

__all__ = ["CommitCallback"]


class CommitCallback(Checkpoint):
    """Saves `RUN/step=N.ckpt` and commits it: when a run begins, every `every_n_train_steps`, and when it ends.

    It takes the place of `ModelCheckpoint`, and deletes no checkpoint. A failed save or commit stops the training,
    but a checkpoint that the store refuses as too small is only logged. `data`, `notes` and `allow_smaller` are those
    of `copyset.commit`. `notes` may also be a function of the trainer, which all processes call before each save.
    """

    def __init__(
        self,
        run: str,
        *,
        every_n_train_steps: int,
        data: DataUrls = None,
        notes: Notes | Callable[[Trainer], Notes] = None,
        allow_smaller: bool = False,
        timeout: float = 60,
    ) -> None:
        if every_n_train_steps < 1:
            raise ValueError(f"every_n_train_steps must be at least 1, not {every_n_train_steps}")
        self._run = "s3://{}/{}".format(*parse_folder(run))
        self._interval = every_n_train_steps
        self._provenance = RunProvenance(data, notes)
        self._allows_smaller = allow_smaller
        self._timeout = timeout
        self._saved_step = 0
        # `trainer.test()` reads this. Like a `ModelCheckpoint` without a metric, the callback names its last save.
        self.best_model_path = ""

    def setup(self, trainer: Trainer, *_: Any, **__: Any) -> None:
        if isinstance(trainer.strategy.checkpoint_io, AsyncCheckpointIO):
            raise ValueError("AsyncCheckpointIO does not say when a save has succeeded; remove that plugin")
        if trainer.checkpoint_callback is self and len(trainer.checkpoint_callbacks) > 1:
            raise ValueError("Lightning asks its first checkpoint callback for the best model; list this one last")

    def on_train_start(self, trainer: Trainer, *_: Any) -> None:
        self._save(trainer)

    def on_train_batch_end(self, trainer: Trainer, *_: Any) -> None:
        # Several batches may share a step, and a batch may take several steps.
        if trainer.global_step // self._interval > self._saved_step // self._interval:
            self._save(trainer)

    def on_train_end(self, trainer: Trainer, *_: Any) -> None:
        if trainer.global_step > self._saved_step:
            self._save(trainer)

    def _save(self, trainer: Trainer) -> None:
        if getattr(trainer, "fast_dev_run", False):
            return
        step = trainer.global_step
        url = f"{self._run}step={step}.ckpt"
        data, notes = self._provenance.data, self._provenance.notes_at(trainer)
        save = Save(url, step, allow_smaller=self._allows_smaller, timeout=self._timeout, data=data, notes=notes)

        def prepare() -> bool:
            # A kill between a second save of this step and its commit would spoil the checkpoint to resume from.
            if save.check_step() == step:
                return False
            save.check_not_kept()
            # Lightning ignores a write that is denied. The commit must then find no object of an earlier attempt.
            with save.open_bucket() as bucket:
                if save.path in bucket.sizes(save.path):
                    bucket.call("delete_object", Key=save.path)
            return True

        try:
            if _in_rank_zero(trainer, prepare):
                trainer.save_checkpoint(url, weights_only=False)  # This waits for all ranks.
                _in_rank_zero(trainer, save.commit)
            self.best_model_path = url
        except TooSmall as error:
            if trainer.is_global_zero:
                log_too_small(step, error)
        self._saved_step = step


def _in_rank_zero(trainer: Trainer, action: Callable[[], object]) -> object:
    """Returns the action's result in all ranks, or raises its error in all."""
    outcome: object = None
    if trainer.is_global_zero:
        try:
            outcome = action()
        except (Error, ValueError, Warning) as error:
            outcome = error
    outcome = trainer.strategy.broadcast(outcome)
    if isinstance(outcome, Exception):
        raise outcome
    return outcome
