import { Text, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { sh } from '../../../src/base/shell.ts';
import { callAdmin } from '../../api/admin.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';

/** `node` is the node that serves the console. */
export function AddVolumeDialog({
  node,
  onClose,
}: {
  readonly node: string | undefined;
  readonly onClose: () => void;
}) {
  const [path, setPath] = useInputState('');
  const [domain, setDomain] = useInputState('');
  const showResult = useShowResult();
  const run = async ({ force }: { readonly force: boolean }) => {
    const { name, sharesDiskWith } = await callAdmin('addVolume', { path, force, ...(domain && { domain }) });
    if (sharesDiskWith === undefined) return;
    const warning =
      `${path} is on the same file system as ${sharesDiskWith}. ` +
      'If its disk is not mounted, drain the volume and forget it.';
    showResult({ title: `Volume ${name} was added`, body: <Notice tone="warn">{warning}</Notice> });
  };
  return (
    <ActionDialog
      title={node === undefined ? 'Add a volume' : `Add a volume to node ${node}`}
      label="Add"
      command={sh`copyset volume add ${path || 'PATH'} ${domain ? ['--domain', domain] : []}`}
      isDisabled={path === ''}
      run={run}
      onClose={onClose}
    >
      <Text>
        Blocks move to the new volume until all are equally full.
        {node !== undefined && ' For a disk in another node, open the console of that node.'}
      </Text>
      <TextInput
        label="Directory or URL"
        description="An empty directory on its own disk, or a URL of S3 or HDFS. Paths must be in allowed-directories."
        placeholder="/mnt/disk4/copyset"
        value={path}
        onChange={setPath}
        data-autofocus
      />
      <TextInput
        label="Failure domain (optional)"
        description="By default, the volume is a separate disk next to the others."
        placeholder="SITE/ZONE/RACK/NODE/DISK"
        value={domain}
        onChange={setDomain}
      />
    </ActionDialog>
  );
}
