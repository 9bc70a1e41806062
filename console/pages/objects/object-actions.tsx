/** The dialogs that share and delete an object. */
import { NativeSelect, Stack, Text } from '@mantine/core';
import { useRef, useState } from 'react';
import { useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { consolePaths, type ShareLink, type ShareRequest } from '../../../src/contracts/admin/console-contract.ts';
import { useDocument } from '../../api/buckets.ts';
import type { ObjectRef } from '../../api/objects.ts';
import { post } from '../../api/request.ts';
import { s3 } from '../../api/s3.ts';
import { useSession } from '../../api/session.ts';
import { ActionDialog, Dialog } from '../../ui/action-dialog.tsx';
import { Command } from '../../ui/command.tsx';
import { timeOf } from '../../ui/data.tsx';
import { folderOf, hrefOf, nameOf, nameToConfirm, s3Url } from './address.ts';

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

/** Deletes the current object, or one version for good. */
export function DeleteObject({ object, onClose }: ObjectDialog) {
  const [, navigate] = useLocation();
  const { bucket, key, versionId } = object;
  const run = async () => {
    await s3('DELETE', object);
    navigate(hrefOf(bucket, versionId === undefined ? { prefix: folderOf(key) } : { key }), { replace: true });
  };
  return (
    <ActionDialog
      title={`Delete ${versionId === undefined ? '' : 'a version of '}${nameOf(key)}`}
      label="Delete"
      confirmName={nameToConfirm(bucket, key)}
      command={sh`copyset rm ${versionFlag(object)} ${s3Url(object)}`}
      {...{ run, onClose }}
    >
      <Text>
        {versionId === undefined ? (
          <DeleteEffect bucket={bucket} />
        ) : (
          <>
            This removes the version <code className="inline-code">{versionId}</code> for good. If it is the newest one,
            the version before it becomes current.
          </>
        )}
      </Text>
    </ActionDialog>
  );
}

/** Says whether a delete can be undone. */
export function DeleteEffect({ bucket }: { readonly bucket: string }) {
  const { data } = useDocument(bucket, 'versioning');
  if (data === undefined) return 'Unless the bucket has versioning, this cannot be undone.';
  return data?.Status === 'Enabled'
    ? 'The bucket has versioning, so you can restore what you delete.'
    : 'Versioning is off in this bucket, so no version is kept that you could restore.';
}

/** The option that selects the version. It is empty for the current version. */
export function versionFlag({ versionId }: ObjectRef): string[] {
  return versionId === undefined ? [] : ['--version-id', versionId];
}
