/** The dialogs that share and delete an object. */
import { NativeSelect, Stack, Text } from '@mantine/core';
import { useRef, useState } from 'react';
import { useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { consolePaths, type ShareLink, type ShareRequest } from '../../../src/contracts/admin/console-contract.ts';
import type { ObjectRef } from '../../api/objects.ts';
import { post } from '../../api/request.ts';
import { s3 } from '../../api/s3.ts';
import { useSession } from '../../api/session.ts';
import { ActionDialog, Dialog } from '../../ui/action-dialog.tsx';
import { Command } from '../../ui/command.tsx';
import { timeOf } from '../../ui/data.tsx';
import { folderOf, hrefOf, nameOf, s3Url } from './address.ts';
import { DeleteDialog } from './deletion/delete-dialog.tsx';
import type { DeletedState } from './deletion/just-deleted.tsx';

export type ObjectDialog = { readonly object: ObjectRef; readonly onClose: () => void };

const lifetimes = [
  { value: '900', label: '15 minutes' },
  { value: '3600', label: '1 hour' },
  { value: '86400', label: '1 day' },
  { value: '604800', label: '7 days' },
];

export function ShareObject({ object, onClose }: ObjectDialog) {
  const { s3Url: endpoint } = useSession();
  const [seconds, setSeconds] = useState('3600');
  const [link, setLink] = useState<ShareLink>();
  const created = useRef<ShareLink>(undefined);
  const title = `Share ${nameOf(object.key)}`;
  const run = async () => {
    const request: ShareRequest = { ...object, seconds: Number(seconds) };
    created.current = (await (await post(consolePaths.share, request)).json()) as ShareLink;
  };
  if (link !== undefined)
    return (
      <Dialog title={title} onClose={onClose}>
        <Stack>
          <Text>Anyone with this link can download the object until {timeOf(link.expiresAtMs)}.</Text>
          <Command label="link">{link.url}</Command>
        </Stack>
      </Dialog>
    );
  return (
    <ActionDialog
      title={title}
      label="Create link"
      command={sh`aws s3 presign ${s3Url(object)} --expires-in ${seconds} --endpoint-url ${endpoint}`}
      run={run}
      onClose={() => (created.current === undefined ? onClose() : setLink(created.current))}
    >
      <NativeSelect
        label="Valid for"
        description="The link needs no key. It ends earlier if your own access ends."
        data={lifetimes}
        value={seconds}
        onChange={(event) => setSeconds(event.currentTarget.value)}
        data-autofocus
      />
    </ActionDialog>
  );
}

/** Deletes the current object, or one version. */
export function DeleteObject({ object, onClose }: ObjectDialog) {
  const [, navigate] = useLocation();
  const { bucket, key, versionId } = object;
  const doomed = { bucket, key, isFolder: false };
  const run = async () => {
    await s3('DELETE', object);
    const state: DeletedState = { deleted: doomed };
    if (versionId === undefined) navigate(hrefOf(bucket, { prefix: folderOf(key) }), { replace: true, state });
    else navigate(hrefOf(bucket, { key }), { replace: true });
  };
  return (
    <DeleteDialog
      title={`Delete ${versionId === undefined ? '' : 'a version of '}${nameOf(key)}`}
      doomed={doomed}
      versionId={versionId}
      command={sh`copyset rm ${versionFlag(object)} ${s3Url(object)}`}
      {...{ run, onClose }}
    >
      {versionId !== undefined && (
        <Text>
          This removes the version <code className="inline-code">{versionId}</code> from the bucket. If it is the newest
          one, the version before it becomes current.
        </Text>
      )}
    </DeleteDialog>
  );
}

/** The option that selects the version. It is empty for the current version. */
export function versionFlag({ versionId }: ObjectRef): string[] {
  return versionId === undefined ? [] : ['--version-id', versionId];
}
