/** The button that protects a checkpoint from all rules, or ends that protection. */
import { Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../../src/base/shell.ts';
import type { CheckpointInfo } from '../../../../src/contracts/checkpoints/contract.ts';
import { setKept } from '../../../api/checkpoints.ts';
import { useNewSignal } from '../../../api/signal.ts';
import { ActionDialog } from '../../../ui/action-dialog.tsx';
import { ActionButton } from '../../../ui/actions.tsx';
import { keyOf, nameOf, nameToConfirm } from '../address.ts';

type Props = { readonly bucket: string; readonly checkpoint: CheckpointInfo };

export function KeepButton({ bucket, checkpoint }: Props) {
  const key = keyOf(checkpoint.url);
  return (
    <ActionButton
      id={`keep:${key}`}
      label={checkpoint.isTagged ? 'Stop keeping' : 'Keep'}
      look="small"
      needs={{ action: 's3:PutObjectTagging', bucket, key: key.endsWith('/') ? `${key}*` : key }}
      applies={checkpoint.isTagged || checkpoint.missingFiles < checkpoint.files}
      dialog={(onClose) => <KeepDialog {...{ bucket, checkpoint, onClose }} />}
    />
  );
}

function KeepDialog({ bucket, checkpoint: { url, isTagged }, onClose }: Props & { readonly onClose: () => void }) {
  // The dialog must not turn into its opposite when the page's data is loaded again.
  const [isKept] = useState(!isTagged);
  const newSignal = useNewSignal();
  const key = keyOf(url);
  const label = isKept ? 'Keep' : 'Stop keeping';
  return (
    <ActionDialog
      title={`${label} ${nameOf(key)}`}
      label={label}
      command={sh`copyset checkpoint keep ${url}` + (isKept ? '' : ' --off')}
      confirmName={isKept ? undefined : nameToConfirm(bucket, key)}
      run={() => setKept({ bucket, key }, isKept, newSignal())}
      onClose={onClose}
    >
      <Text>
        {isKept
          ? 'No checkpoint rule will delete this checkpoint, here or in a copy of the run.'
          : 'A rule may delete this checkpoint as soon as the run has enough later ones.'}
      </Text>
    </ActionDialog>
  );
}
