import { useDidUpdate } from '@mantine/hooks';
import { useParams } from 'wouter';
import { folderOf, useView } from './address.ts';
import { BucketList } from './bucket-list.tsx';
import { FolderView } from './folder-view.tsx';
import { ObjectView } from './object-view.tsx';
import './objects.css';

export function ObjectsPage() {
  const { bucket } = useParams();
  const { prefix = '', search, deleted, key, version } = useView();
  const folder = folderOf(prefix);
  // The link that was used is gone, so keyboards and screen readers continue at the start of the new view.
  useDidUpdate(() => {
    if (document.activeElement === document.body) document.querySelector('main')?.focus({ preventScroll: true });
    window.scrollTo(0, 0);
  }, [folder, key, version]);
  if (bucket === undefined) return <BucketList />;
  if (key) return <ObjectView key={`${bucket}/${version}/${key}`} object={{ bucket, key, versionId: version }} />;
  return (
    <FolderView
      key={`${bucket}/${folder}`}
      bucket={bucket}
      folder={folder}
      search={search ?? prefix.slice(folder.length)}
      withDeleted={Boolean(deleted)}
    />
  );
}
