/** The actions on a node. Those that move data first show the server's estimate, or why it refuses. */
import { NativeSelect, Text } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import type { ReactNode } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { describeEstimate } from '../../../src/clients/terminal/describe-job.ts';
import type { JobProgress } from '../../../src/contracts/admin/contract.ts';
import type { InputOf } from '../../../src/contracts/admin/operations.ts';
import type { NodeStatus } from '../../../src/contracts/admin/site-status.ts';
import { callAdmin, streamAdmin, useAdmin } from '../../api/admin.ts';
import { isDenied } from '../../api/request.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, useParameter } from '../../ui/actions.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Notice } from '../../ui/notice.tsx';
import { useShowResult } from '../../ui/result.tsx';
import type { StorageProps } from './volumes.tsx';

type DialogProps = StorageProps & { readonly node: string; readonly onClose: () => void };

export function nodeActions({ name, state, disks, isInMaintenance }: NodeStatus, props: StorageProps): Action[] {
  const isEmptying = disks === 'draining' || disks === 'drained';
  const action = (id: string, Shown: (props: DialogProps) => ReactNode) => ({
    id: `${id}:${name}`,
    dialog: (onClose: () => void) => <Shown {...props} node={name} onClose={onClose} />,
  });
  const [drain, maintain] = [{ action: 'admin:drainNode' }, { action: 'admin:setMaintenance' }] as const;
  return [
    { ...action('maintain', StartMaintenance), label: 'Start maintenance', needs: maintain, applies: !isInMaintenance },
    { ...action('resume', EndMaintenance), label: 'End maintenance', needs: maintain, applies: isInMaintenance },
    { ...action('drain-node', Drain), label: 'Drain', needs: drain, applies: state === 'up' && disks === 'active' },
    {
      ...action('undo-drain', UndoDrain),
      label: 'Undo the drain',
      needs: drain,
      applies: state === 'up' && isEmptying,
    },
    {
      ...action('replace-node', Replace),
      label: 'Replace',
      needs: { action: 'admin:replaceNode' },
      applies: disks !== 'none',
    },
    {
      ...action('forget-node', Forget),
      label: 'Forget',
      needs: { action: 'admin:forgetNode' },
      applies: state === 'down',
    },
  ];
}

type MoveProps = DialogProps & {
  readonly label: string;
  readonly title?: string;
  readonly command: string;
  readonly change: Omit<InputOf<'estimateNodeChange'>, 'node'>;
  readonly open: (force: boolean, signal: AbortSignal) => AsyncIterable<JobProgress>;
  readonly children: ReactNode;
};

function MoveDialog({ node, job, label, title, command, change, open, onClose, children }: MoveProps) {
  // With force, the estimate leaves it to the job to name the losses, which the dialog then asks to accept.
  const estimate = useAdmin(
    'estimateNodeChange',
    { ...change, node, force: change.change !== 'forget' },
    { enabled: change.by !== '' },
  );
  // The job makes the same checks, so a user who may not ask for the estimate can still start it.
  const isEstimated = !isDenied(estimate.error) && change.by !== '';
  return (
    <ActionDialog
      title={title ?? `${label} node ${node}`}
      label={label}
      command={command}
      confirmName={change.undo ? undefined : node}
      isDisabled={change.by === '' || (isEstimated && !estimate.isSuccess)}
      run={({ force }) => job.start((signal) => open(force, signal))}
      onClose={onClose}
    >
      {children}
      {isEstimated && (
        <Loaded query={{ error: estimate.error, data: estimate.isSuccess ? estimate.data : undefined }}>
          {(found) => <Notice tone="accent">{describeEstimate(found)}</Notice>}
        </Loaded>
      )}
    </ActionDialog>
  );
}

function Drain(props: DialogProps) {
  const { node } = props;
  return (
    <MoveDialog
      {...props}
      label="Drain"
      command={sh`copyset node drain ${node}`}
      change={{ change: 'drain' }}
      open={(force, signal) => streamAdmin('drainNode', { node, force }, signal)}
    >
      <Text>
        All copies move to the other nodes, so that this one can be removed. It serves clients in the meantime.
      </Text>
    </MoveDialog>
  );
}

function UndoDrain(props: DialogProps) {
  const { node } = props;
  return (
    <MoveDialog
      {...props}
      label="Undo the drain"
      title={`Use node ${node} again`}
      command={sh`copyset node drain ${node} --undo`}
      change={{ change: 'drain', undo: true }}
      open={(_, signal) => streamAdmin('drainNode', { node, undo: true }, signal)}
    >
      <Text>The node stores copies again.</Text>
    </MoveDialog>
  );
}

function Replace(props: DialogProps) {
  const { node, store } = props;
  const [linked] = useParameter('by');
  const [by, setBy] = useInputState(linked === node ? node : '');
  const choices = (store.nodes ?? [])
    .filter(({ state }) => state === 'up')
    .map(({ name }) => ({ value: name, label: name === node ? `${name}, with new disks` : name }));
  return (
    <MoveDialog
      {...props}
      label="Replace"
      command={sh`copyset node replace ${node} ${by || 'NEW'}`}
      change={{ change: 'replace', by }}
      open={(force, signal) => streamAdmin('replaceNode', { node, by, force }, signal)}
    >
      <Text>
        {by === node
          ? 'New disks at the paths of the missing ones get their copies. The other disks of the node stay in use.'
          : 'The copies of this node are moved or restored, and its disks are then removed from the site.'}
      </Text>
      <NativeSelect
        label="New node"
        description="The new node must have joined the site, and be running."
        data={[{ value: '', label: 'Choose a node' }, ...choices]}
        value={by}
        onChange={setBy}
        data-autofocus
      />
    </MoveDialog>
  );
}

function Forget(props: DialogProps) {
  const { node } = props;
  return (
    <MoveDialog
      {...props}
      label="Forget"
      command={sh`copyset node forget ${node}`}
      change={{ change: 'forget' }}
      open={(_, signal) => streamAdmin('forgetNode', { node }, signal)}
    >
      <Text>The copies of this node are restored on the others, and it is then removed from the site.</Text>
    </MoveDialog>
  );
}

function StartMaintenance({ node, onClose }: DialogProps) {
  const showResult = useShowResult();
  const run = async ({ force }: { readonly force: boolean }) => {
    const { summary, nodesForReads, nodesForWrites } = await callAdmin('setMaintenance', { node, isOn: true, force });
    const isSpare = Math.min(nodesForReads, nodesForWrites) >= 0;
    const title = isSpare ? `You can stop node ${node} now` : `Node ${node} is in maintenance`;
    showResult({ title, body: <Text>While it is down: {summary}</Text> });
  };
  return (
    <ActionDialog
      title={`Start maintenance of node ${node}`}
      label="Start maintenance"
      command={sh`copyset node maintenance on ${node}`}
      run={run}
      onClose={onClose}
    >
      <Text>The site checks that the node can be stopped, and does not give it up however long it is down.</Text>
    </ActionDialog>
  );
}

function EndMaintenance({ node, onClose }: DialogProps) {
  return (
    <ActionDialog
      title={`End maintenance of node ${node}`}
      label="End maintenance"
      command={sh`copyset node maintenance off ${node}`}
      run={() => callAdmin('setMaintenance', { node, isOn: false })}
      onClose={onClose}
    >
      <Text>If the node is down for too long, the site restores its copies on the others again.</Text>
    </ActionDialog>
  );
}
