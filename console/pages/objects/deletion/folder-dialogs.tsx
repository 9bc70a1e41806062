/** The dialogs that delete and restore a folder. Closing one stops its work. */
import { NativeSelect, Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import { useState } from 'react';
import { useLocation } from 'wouter';
import { CopysetError } from '../../../../src/base/errors.ts';
import { sh } from '../../../../src/base/shell.ts';
import { counted } from '../../../../src/base/text/counted.ts';
import { deletionsOf, listHidden, restoreHidden } from '../../../api/deleted.ts';
import { deletePrefix, readServerTime } from '../../../api/objects.ts';
import { useNewSignal } from '../../../api/signal.ts';
import { ActionDialog } from '../../../ui/action-dialog.tsx';
import { timeOf } from '../../../ui/data.tsx';
import { Loaded } from '../../../ui/loaded.tsx';
import { folderOf, hrefOf, nameOf, s3Url } from '../address.ts';
import { KeyList } from '../key-list.tsx';
import { DeleteDialog } from './delete-dialog.tsx';
import type { DeletedState } from './just-deleted.tsx';

type Props = { readonly bucket: string; readonly folder: string; readonly onClose: () => void };

export function DeleteFolder({ bucket, folder, onClose }: Props) {
  const [, navigate] = useLocation();
  const [deleted, setDeleted] = useState(0);
  const newSignal = useNewSignal();
  const [openedAt] = useState(() => readServerTime({ bucket, prefix: folder }).catch((error: Error) => error));
  const doomed = { bucket, key: folder, isFolder: true };
  const run = async () => {
    const beforeMs = await openedAt;
    if (typeof beforeMs !== 'number') throw beforeMs;
    const onDeleted = (count: number) => setDeleted((before) => before + count);
    const kept = await deletePrefix({ bucket, prefix: folder, beforeMs }, { signal: newSignal(), onDeleted });
    if (kept > 0)
      throw new CopysetError(
        'conflict',
        `${counted(kept, 'object was', 'objects were')} written after this dialog opened, and not deleted.`,
      );
    const state: DeletedState = { deleted: doomed };
    navigate(hrefOf(bucket, { prefix: folderOf(folder.slice(0, -1)) }), { state });
  };
  return (
    <DeleteDialog
      title={`Delete the folder ${nameOf(folder)}`}
      doomed={doomed}
      command={sh`copyset rm -r --yes ${s3Url({ bucket, key: folder })}`}
      {...{ run, onClose }}
    >
      <Text>This deletes every object in the folder and in its subfolders.</Text>
      {deleted > 0 && <Text role="status">{counted(deleted, 'object')} deleted so far.</Text>}
    </DeleteDialog>
  );
}

const maxDeletions = 100;

export function RestoreFolder({ bucket, folder, onClose }: Props) {
  const [, navigate] = useLocation();
  const [chosenMs, setChosenMs] = useState<number>();
  const [restoredKeys] = useState(() => new Set<string>());
  const [restored, setRestored] = useState(0);
  const newSignal = useNewSignal();
  // The list must not change under the user, who might then restore an earlier deletion by repeating a failed attempt.
  const query = useQuery({
    queryKey: ['hidden', bucket, folder],
    queryFn: ({ signal }) => listHidden(bucket, folder, signal),
    staleTime: 'static',
    gcTime: 0,
  });
  const deletions = deletionsOf(query.data ?? []).slice(0, maxDeletions);
  const sinceMs = chosenMs ?? deletions[0]?.sinceMs ?? 0;
  const chosen = query.data?.filter(({ deletedAtMs }) => deletedAtMs >= sinceMs) ?? [];
  const run = async () => {
    const restoring = { signal: newSignal(), restored: restoredKeys, onRestored: () => setRestored(restoredKeys.size) };
    const { written, heldBack } = await restoreHidden(bucket, chosen, restoring);
    const more = heldBack === 0 ? '' : ' The files that would mark their folders as complete stay deleted.';
    if (written > 0)
      throw new CopysetError(
        'conflict',
        `${counted(written, 'object was', 'objects were')} written after this dialog opened, and left alone.${more}`,
      );
    navigate(hrefOf(bucket, { prefix: folder }), { replace: true });
  };
  const form = (
    <>
      <NativeSelect
        label="Deleted since"
        description="What was deleted before that time stays deleted."
        data={deletions.map((each) => ({
          value: String(each.sinceMs),
          label: `${timeOf(each.sinceMs)} (${counted(each.objects, 'object')})`,
        }))}
        value={sinceMs}
        onChange={({ target }) => setChosenMs(Number(target.value))}
      />
      <KeyList label="Objects to restore" keys={chosen.map(({ key }) => key)} count={chosen.length} />
    </>
  );
  return (
    <ActionDialog
      title={`Restore the deleted objects of ${folder === '' ? bucket : nameOf(folder)}`}
      label="Restore"
      isDisabled={chosen.length === 0}
      {...{ run, onClose }}
    >
      <Loaded query={query}>
        {() => (chosen.length > 0 ? form : <Text>No deleted object here has a version to restore.</Text>)}
      </Loaded>
      {restored > 0 && <Text role="status">{counted(restored, 'object')} restored so far.</Text>}
    </ActionDialog>
  );
}
