/** The content of a bucket or of one of its folders, with the actions on it. */

import { Button, Group, Switch, TextInput } from '@mantine/core';
import { useDebouncedValue } from '@mantine/hooks';
import { Download, FolderOpen, FolderPlus, FolderUp, SearchX, Settings, Trash2, Upload } from 'lucide-react';
import { useState } from 'react';
import { Link, useLocation } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printLine } from '../../../src/clients/terminal/print.ts';
import type { BucketStatus } from '../../../src/contracts/admin/contract.ts';
import { useBucket, useDocument } from '../../api/buckets.ts';
import { archiveUrl } from '../../api/s3.ts';
import { useCan, useSession } from '../../api/session.ts';
import { Dialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Empty } from '../../ui/empty.tsx';
import { Page } from '../../ui/page.tsx';
import { describeRedundancy } from '../../ui/redundancy.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { folderOf, hrefOf, nameOf, s3Url } from './address.ts';
import { Breadcrumbs } from './breadcrumbs.tsx';
import { approximate } from './bucket-size.ts';
import { Checkpoints, useFolderRuns } from './checkpoints/section.tsx';
import { DeleteFolder, RestoreFolder } from './deletion/folder-dialogs.tsx';
import { JustDeleted } from './deletion/just-deleted.tsx';
import { ObjectList, useListing } from './object-list.tsx';
import { useSaving } from './saving.ts';
import { Chooser } from './upload/chooser.tsx';
import { DropZone } from './upload/drop-zone.tsx';
import { addUploads, type ChosenFile } from './upload/queue.ts';
import { Uploads } from './upload/uploads.tsx';

type Folder = { readonly bucket: string; readonly folder: string };
type Props = Folder & { readonly search: string; readonly withDeleted: boolean };

export function FolderView({ bucket, folder, search, withDeleted }: Props) {
  const [dialog, setDialog] = useState<'new' | 'delete'>();
  const [searched] = useDebouncedValue(search, 200);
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
          {folder !== '' && search === '' && <DownloadFolder {...{ bucket, folder }} />}
          {mayUpload && (
            <>
              <Button variant="default" leftSection={<FolderPlus size={16} />} onClick={() => setDialog('new')}>
                New folder
              </Button>
              <Chooser isFolder variant="default" leftSection={<FolderUp size={16} />} onFiles={upload}>
                Upload folder
              </Chooser>
              <Chooser leftSection={<Upload size={16} />} onFiles={upload}>
                Upload
              </Chooser>
            </>
          )}
        </>
      }
    >
      {mayUpload && <DropZone label={`Drop to upload to ${title}`} onFiles={upload} />}
      <JustDeleted bucket={bucket} />
      <Uploads bucket={bucket} />
      <Checkpoints {...{ bucket, folder, ...runs }} />
      <Content {...{ bucket, folder, search, searched, withDeleted, mayUpload, except }} />
      {dialog === 'new' && <NewFolder {...{ bucket, folder }} onClose={() => setDialog(undefined)} />}
      {dialog === 'delete' && <DeleteFolder {...{ bucket, folder }} onClose={() => setDialog(undefined)} />}
    </Page>
  );
}

function DownloadFolder({ bucket, folder }: Folder) {
  const mayRead = useCan('s3:GetObject', { bucket, key: `${folder}*` });
  const listed = useListing({ bucket, prefix: folder, withDeleted: false }).data?.pages[0];
  if (!mayRead || listed === undefined || listed.folders.length + listed.objects.length === 0) return null;
  return (
    <Button
      component="a"
      href={archiveUrl(bucket, folder)}
      download
      variant="default"
      leftSection={<Download size={16} />}
    >
      Download folder
    </Button>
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
          mr="auto"
          value={search}
          onChange={(text) => show({ search: text, withDeleted })}
        />
        {withDeleted && hasVersions && search === '' && (
          <ActionButton
            id="restore"
            label="Restore deleted objects"
            needs={{ action: 's3:PutObject', bucket, key: `${folder}*` }}
            dialog={(onClose) => <RestoreFolder {...{ bucket, folder, onClose }} />}
          />
        )}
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
