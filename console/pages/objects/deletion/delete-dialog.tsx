/** The dialog of every deletion of objects. It says what depends on them, and how they could be brought back. */
import { Text } from '@mantine/core';
import { useQuery } from '@tanstack/react-query';
import type { ComponentProps } from 'react';
import { printCount } from '../../../../src/clients/terminal/print.ts';
import { ActionDialog } from '../../../ui/action-dialog.tsx';
import { ListNotice, Notice } from '../../../ui/notice.tsx';
import { nameToConfirm } from '../address.ts';
import { type Doomed, findDependents } from './dependents.ts';
import { WayBack } from './way-back.tsx';

type Props = Pick<ComponentProps<typeof ActionDialog>, 'title' | 'command' | 'run' | 'onClose' | 'children'> & {
  readonly doomed: Doomed;
  /** Set if only this version is removed. */
  readonly versionId?: string | undefined;
};

const maxShown = 8;
const searchTimeoutMs = 15_000;

export function DeleteDialog({ doomed, versionId, children, ...dialog }: Props) {
  const { data, isLoading, isError } = useQuery({
    queryKey: ['dependents', doomed, versionId],
    queryFn: ({ signal }) =>
      findDependents(doomed, versionId, AbortSignal.any([signal, AbortSignal.timeout(searchTimeoutMs)])),
    staleTime: 'static',
    gcTime: 0,
    retry: false,
  });
  const texts = data?.texts ?? [];
  const more = texts.length > maxShown ? [`And ${printCount(texts.length - maxShown)} more.`] : [];
  return (
    <ActionDialog
      label="Delete"
      confirmName={nameToConfirm(doomed.bucket, doomed.key)}
      isDisabled={isLoading}
      {...dialog}
    >
      {children}
      {isLoading && <Text c="dimmed">Looking for checkpoints and models that depend on this…</Text>}
      {texts.length > 0 && (
        <div role="alert" style={{ overflowWrap: 'anywhere' }}>
          <ListNotice tone="warn" title="Something depends on this." items={[...texts.slice(0, maxShown), ...more]} />
        </div>
      )}
      {(isError || data?.isPartial) && (
        <Notice tone="warn">Not everything could be checked, so more checkpoints or models may depend on this.</Notice>
      )}
      <WayBack doomed={doomed} isVersion={versionId !== undefined} />
    </ActionDialog>
  );
}
