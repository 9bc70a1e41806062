/** One object or version: its content, its facts, its copies and its versions. */
import { Anchor, Button, Stack } from '@mantine/core';
import { useDidUpdate, usePrevious } from '@mantine/hooks';
import { Download, FileX, Link2, Trash2 } from 'lucide-react';
import { useState } from 'react';
import { Link } from 'wouter';
import { headObject, type ObjectHead, type ObjectRef } from '../../api/objects.ts';
import { refresh } from '../../api/query-client.ts';
import { isMissing, urlOf, useS3 } from '../../api/s3.ts';
import { useCan } from '../../api/session.ts';
import { Empty } from '../../ui/empty.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Page } from '../../ui/page.tsx';
import { folderOf, hrefOf, nameOf } from './address.ts';
import { Breadcrumbs } from './breadcrumbs.tsx';
import { Copies } from './copies.tsx';
import { Details, Tags } from './details.tsx';
import { DeleteObject, ShareObject } from './object-actions.tsx';
import { Preview } from './preview/preview.tsx';
import { Versions } from './versions.tsx';

export function ObjectView({ object }: { readonly object: ObjectRef }) {
  const { bucket, key, versionId } = object;
  const [dialog, setDialog] = useState<'share' | 'delete'>();
  const suffix = versionId === undefined ? '' : 'Version';
  const mayDelete = useCan(`s3:DeleteObject${suffix}`, { bucket, key });
  const load = (signal: AbortSignal) =>
    headObject(object, signal).catch((error: unknown) => (isMissing(error) ? null : Promise.reject(error)));
  const query = useS3({ action: `s3:GetObject${suffix}`, bucket, key }, versionId, load, { everyMs: 5000 });
  const identity = query.data && identityOf(query.data);
  // The other parts of the page must not describe the object that this one has replaced.
  useRefreshOnChange(identity);
  const onClose = () => setDialog(undefined);
  return (
    <Page
      title={nameOf(key)}
      above={<Breadcrumbs bucket={bucket} folder={folderOf(key)} />}
      actions={
        <>
          {mayDelete && (query.data || query.isError) && (
            <Button variant="default" leftSection={<Trash2 size={16} />} onClick={() => setDialog('delete')}>
              Delete
            </Button>
          )}
          {query.data && versionId === undefined && (
            <Button variant="default" leftSection={<Link2 size={16} />} onClick={() => setDialog('share')}>
              Share
            </Button>
          )}
          {query.data && (
            <Button component="a" href={urlOf(object)} download leftSection={<Download size={16} />}>
              Download
            </Button>
          )}
        </>
      }
    >
      {versionId !== undefined && (
        <Notice tone="accent">
          This page shows the version <code className="inline-code">{versionId}</code>.{' '}
          <Anchor component={Link} href={hrefOf(bucket, { key })} underline="always">
            Show the current object
          </Anchor>
        </Notice>
      )}
      <Loaded query={query}>
        {(head) =>
          head === null ? (
            <Missing object={object} />
          ) : (
            <div className="object-view">
              <Stack gap="lg">
                <Preview object={object} head={head} />
                <Copies key={identity} object={object} head={head} />
                <Versions object={object} />
              </Stack>
              <Stack gap="lg">
                <Details object={object} head={head} />
                <Tags object={object} />
              </Stack>
            </div>
          )
        }
      </Loaded>
      {dialog === 'share' && <ShareObject object={object} onClose={onClose} />}
      {dialog === 'delete' && <DeleteObject object={object} onClose={onClose} />}
    </Page>
  );
}

/** The other parts of the page must not describe the object that this one has replaced. */
function useRefreshOnChange(identity: string | null | undefined): void {
  const previous = usePrevious(identity);
  useDidUpdate(() => {
    if (previous !== undefined) void refresh();
  }, [identity]);
}

/** The same content may be written again, so the ETag does not suffice. */
function identityOf({ etag, headers }: ObjectHead): string {
  return [etag, headers['last-modified'], headers['x-amz-version-id']].join();
}

function Missing({ object }: { readonly object: ObjectRef }) {
  return (
    <>
      <div className="card">
        <Empty icon={FileX} title={`This ${object.versionId === undefined ? 'object' : 'version'} does not exist`}>
          It may have been deleted. If the bucket has kept older versions, you can restore one below.
        </Empty>
      </div>
      <Versions object={object} />
    </>
  );
}
