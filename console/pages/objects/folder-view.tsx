/** The content of a bucket or of one of its folders, with the actions on it. */

import { Button, FileButton, Group, Switch, Text, TextInput } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { FolderOpen, FolderPlus, SearchX, Settings, Trash2, Upload } from 'lucide-react';
import { useRef, useState } from 'react';
import { Link, useLocation } from 'wouter';
import { CopysetError } from '../../../src/base/errors.ts';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';
import { useBucket, useDocument } from '../../api/buckets.ts';
import { deletePrefix, readServerTime } from '../../api/objects.ts';
import { useCan, useSession } from '../../api/session.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog, Dialog } from '../../ui/action-dialog.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Page } from '../../ui/page.tsx';
import { describeRedundancy } from '../../ui/redundancy.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { folderOf, hrefOf, nameOf, nameToConfirm, s3Url } from './address.ts';
import { Breadcrumbs } from './breadcrumbs.tsx';
import { approximate } from './bucket-size.ts';
import { Checkpoints, useFolderRuns } from './checkpoints/section.tsx';
import { DeleteEffect } from './object-actions.tsx';
import { ObjectList } from './object-list.tsx';
import { useSaving } from './saving.ts';
import { DropZone } from './upload/drop-zone.tsx';
import { addUploads, type ChosenFile } from './upload/queue.ts';
import { Uploads } from './upload/uploads.tsx';

type Folder = { readonly bucket: string; readonly folder: string };
type Props = Folder & { readonly search: string; readonly withDeleted: boolean };

export function FolderView({ bucket, folder, search, withDeleted }: Props) {
  const [dialog, setDialog] = useState<'new' | 'delete'>();
  const [searched] = useDebouncedValue(search, 200);
  const resetChooser = useRef<() => void>(null);
  const { name: user } = useSession();
  const status = useBucket(bucket);
  const versioning = useDocument(bucket, 'versioning');
  // A policy may allow only the names with a certain start, which then is the text of the search.
  const mayUpload = [
    useCan('s3:PutObject', { bucket, key: `${folder}*` }),
    useCan('s3:PutObject', { bucket, key: `${folder}${searched}*` }),
  ].includes(true);
  const mayDelete = useCan('s3:DeleteObject', { bucket, key: `${folder}*` });
  const upload = (files: readonly ChosenFile[]) => void addUploads({ user, bucket, key: folder }, files);
  const uploadChosen = (files: readonly File[]) => {
    upload(files.map((file) => ({ path: file.name, file })));
    resetChooser.current?.();
  };
  const about = folder === '' && status !== undefined && describeBucket(status, versioning.data?.Status !== undefined);
  const saving = useSaving(bucket, folder);
  const runs = useFolderRuns({ bucket, folder });
  const except = searched === '' && !withDeleted ? runs.shown : undefined;
  const title = folder === '' ? bucket : nameOf(folder);
  return (
    <Page
      title={title}
      above={<Breadcrumbs bucket={bucket} folder={folder === '' ? undefined : folderOf(folder.slice(0, -1))} />}
      description={[about, saving].filter(Boolean).join(' · ')}
      actions={
        <>
          {folder === '' && (status !== undefined || versioning.isSuccess) && (
            <Button
              component={Link}
              href={`/buckets/${bucket}/settings`}
              variant="default"
              leftSection={<Settings size={16} />}
            >
              Settings
            </Button>
          )}
          {/* During a search, the list shows only a part of what the button would delete. */}
          {folder !== '' && search === '' && mayDelete && (
            <Button variant="default" leftSection={<Trash2 size={16} />} onClick={() => setDialog('delete')}>
              Delete folder
            </Button>
          )}
          {mayUpload && (
            <>
              <Button variant="default" leftSection={<FolderPlus size={16} />} onClick={() => setDialog('new')}>
                New folder
              </Button>
              <FileButton multiple resetRef={resetChooser} onChange={uploadChosen}>
                {(props) => (
                  <Button leftSection={<Upload size={16} />} {...props}>
                    Upload
                  </Button>
                )}
              </FileButton>
            </>
          )}
        </>
      }
    >
      {mayUpload && <DropZone label={`Drop to upload to ${title}`} onFiles={upload} />}
      <Uploads bucket={bucket} />
      <Checkpoints {...{ bucket, folder, ...runs }} />
      <Content {...{ bucket, folder, search, searched, withDeleted, mayUpload, except }} />
      {dialog === 'new' && <NewFolder {...{ bucket, folder }} onClose={() => setDialog(undefined)} />}
      {dialog === 'delete' && <DeleteFolder {...{ bucket, folder }} onClose={() => setDialog(undefined)} />}
    </Page>
  );
}

/** `searched` follows `search` when the user pauses. */
type ContentProps = Props & {
  readonly searched: string;
  readonly mayUpload: boolean;
  readonly except: ReadonlySet<string> | undefined;
};

function Content({ bucket, folder, search, searched, withDeleted, mayUpload, except }: ContentProps) {
  const [, navigate] = useLocation();
  const versioning = useDocument(bucket, 'versioning');
  const mayListVersions = useCan('s3:ListBucketVersions', { bucket, prefix: folder });
  const hasVersions = mayListVersions && (versioning.isError || versioning.data?.Status !== undefined);
  const show = (view: Pick<Props, 'search' | 'withDeleted'>) =>
    navigate(hrefOf(bucket, { prefix: folder, search: view.search, deleted: view.withDeleted ? 'yes' : '' }), {
      replace: true,
    });
  return (
    <div className="card object-card">
      <Group justify="space-between" p="md" px="lg">
        <SearchInput
          aria-label="Search by prefix"
          placeholder="Search by the start of a name"
          w="22rem"
          value={search}
          onChange={(text) => show({ search: text, withDeleted })}
        />
        {(hasVersions || withDeleted) && (
          <Switch
            label="Show deleted objects"
            checked={withDeleted}
            onChange={() => show({ search, withDeleted: !withDeleted })}
          />
        )}
      </Group>
      <ObjectList
        key={`${withDeleted}/${searched}`}
        {...{ bucket, folder, withDeleted, except }}
        prefix={folder + searched}
      >
        {searched === '' ? (
          <Empty
            icon={FolderOpen}
            title={`This ${folder === '' ? 'bucket' : 'folder'} is empty`}
            command={mayUpload ? sh`copyset cp -r ./data ${s3Url({ bucket, key: folder })}` : undefined}
          >
            {mayUpload
              ? 'Drop files or folders on this page, or copy a directory from the command line.'
              : 'Objects appear here when somebody uploads them.'}
          </Empty>
        ) : (
          <Empty icon={SearchX} title={`No name begins with “${printLine(searched)}”`}>
            The search is case-sensitive. Type a slash to search inside a folder.
          </Empty>
        )}
      </ObjectList>
    </div>
  );
}

function describeBucket(bucket: BucketStatus, hasVersions: boolean): string {
  const { objects = 0, usedBytes = 0, sites } = bucket;
  const facts = [
    approximate(bucket, counted(objects, hasVersions ? 'object version' : 'object')),
    approximate(bucket, printBytes(usedBytes)),
    describeRedundancy(bucket),
  ];
  return [...facts, ...(sites === undefined ? [] : [`in the sites ${sites.join(', ')}`])].join(' · ');
}

/** A folder is only a prefix of keys, so this opens it without storing anything. */
function NewFolder({ bucket, folder, onClose }: Folder & { readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const open = (form: FormData) =>
    navigate(hrefOf(bucket, { prefix: `${folder}${(form.get('name') as string).replace(/\/$/, '')}/` }));
  return (
    <Dialog title="New folder" onClose={onClose}>
      <form action={open}>
        <TextInput
          name="name"
          label="Name"
          description="The folder exists once you upload something into it."
          required
          withAsterisk={false}
          autoComplete="off"
          data-autofocus
        />
        <Group justify="flex-end" mt="md">
          <Button type="submit">Open</Button>
        </Group>
      </form>
    </Dialog>
  );
}

/** Closing the dialog stops the deletion. */
function DeleteFolder({ bucket, folder, onClose }: Folder & { readonly onClose: () => void }) {
  const [, navigate] = useLocation();
  const [deleted, setDeleted] = useState(0);
  const newSignal = useNewSignal();
  const [openedAt] = useState(() => readServerTime({ bucket, prefix: folder }).catch((error: Error) => error));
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
    navigate(hrefOf(bucket, { prefix: folderOf(folder.slice(0, -1)) }));
  };
  return (
    <ActionDialog
      title={`Delete the folder ${nameOf(folder)}`}
      label="Delete"
      confirmName={nameToConfirm(bucket, folder)}
      command={sh`copyset rm -r --yes ${s3Url({ bucket, key: folder })}`}
      {...{ run, onClose }}
    >
      <Text>
        This deletes every object in the folder and in its subfolders. <DeleteEffect bucket={bucket} />
      </Text>
      {deleted > 0 && <Text role="status">{counted(deleted, 'object')} deleted so far.</Text>}
    </ActionDialog>
  );
}
