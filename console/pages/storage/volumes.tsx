/** A list of volumes with their state and fill, and the actions on each. */

import { Anchor, Stack, Text, TextInput } from '@mantine/core';
import { useInputState } from '@mantine/hooks';
import { Link } from 'wouter';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus, VolumeCondition, VolumeStatus } from '../../../src/contracts/admin/contract.ts';
import { withVolumeNames } from '../../../src/contracts/admin/volume-names.ts';
import { callAdmin, streamAdmin } from '../../api/admin.ts';
import type { FollowedJob } from '../../api/jobs.ts';
import { useSession } from '../../api/session.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { type Action, ActionMenu } from '../../ui/actions.tsx';
import { Named } from '../../ui/named.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Prose, sentence } from '../../ui/prose.tsx';
import { Badge, Meter, type Tone } from '../../ui/state.tsx';
import { newDisksOf } from '../overview/remedies.ts';

export type StorageProps = { readonly store: StoreStatus; readonly job: FollowedJob };

const tones: Readonly<Record<VolumeCondition, Tone>> = {
  active: 'good',
  full: 'warn',
  suspect: 'warn',
  gone: 'bad',
  draining: 'accent',
  drained: 'neutral',
  retired: 'neutral',
};

const isDirectory = (path: string) => path.startsWith('/');

/** A volume in a storage engine only happens to be open on some node, and does not fail with it. */
export function isDiskOf({ node, path }: VolumeStatus, name: string): boolean {
  return node === name && isDirectory(path);
}

type Props = StorageProps & { readonly volumes: readonly VolumeStatus[]; readonly showsPaths?: boolean };

export function Volumes({ volumes, showsPaths, ...props }: Props) {
  const sorted = volumes.toSorted((left, right) => left.name.localeCompare(right.name, 'en', { numeric: true }));
  const areEqual = props.store.volumes.every(({ weight }) => weight === volumes[0]?.weight);
  return (
    <ul className="volumes">
      {sorted.map((volume) => {
        const { id, name, path, kind, blocks, state, isLost, isUsageUnknown, reason } = volume;
        const details = [
          showsPaths && path,
          kind !== 'disk' && kind,
          !isUsageUnknown && counted(blocks, 'block'),
          !areEqual && `weight ${volume.weight}`,
        ];
        // A node's card says once what concerns all its disks.
        const isUp = props.store.nodes?.find((node) => node.name === volume.node)?.state === 'up';
        const needsReason = state !== 'draining' && (showsPaths || (isUp && state !== 'drained'));
        return (
          <li key={id} aria-label={`Volume ${name}`}>
            <Named detail={details.filter(Boolean).join(' · ')}>
              <span title={path}>{showsPaths ? name : name.slice(name.indexOf('/') + 1)}</span>
            </Named>
            <Fill volume={volume} />
            <div>
              <Badge tone={isLost ? 'bad' : tones[state]}>{isLost ? 'lost' : state}</Badge>
            </div>
            <ActionMenu of={`volume ${name}`} actions={actionsOn(volume, props)} />
            {reason !== undefined && needsReason && (
              <Text className="reason" size="xs" c="dimmed">
                <Prose>{sentence(withVolumeNames(reason, props.store.volumes))}</Prose>
              </Text>
            )}
          </li>
        );
      })}
    </ul>
  );
}

function Fill({ volume: { name, usedBytes, freeBytes, state } }: { readonly volume: VolumeStatus }) {
  if (usedBytes + freeBytes === 0 && state !== 'full') return <div />;
  const fraction = usedBytes / (usedBytes + freeBytes);
  return (
    <Stack gap={4}>
      <Meter fraction={fraction} label={`Fill of ${name}`} tone={fraction > 0.85 ? 'warn' : 'accent'} />
      <Text size="xs" c="dimmed">
        {printBytes(usedBytes)} used, {printBytes(freeBytes)} free
      </Text>
    </Stack>
  );
}

function describeContents({ liveBytes, blocks, isUsageUnknown }: VolumeStatus): string {
  if (isUsageUnknown) return 'an unknown number of blocks';
  return liveBytes === 0 ? counted(blocks, 'block') : `${printBytes(liveBytes)} in ${counted(blocks, 'block')}`;
}

/** The jobs that need nothing but the volume. `verb` is also the name of the command. */
const simpleJobs = [
  {
    verb: 'heal',
    label: 'Heal',
    operation: 'healVolume',
    states: ['active', 'full'],
    explain: () => 'The store finds the copies that are missing on this volume, and restores them.',
  },
  {
    verb: 'drain',
    label: 'Drain',
    operation: 'drainVolume',
    states: ['active', 'full', 'suspect'],
    explain: (volume: VolumeStatus) =>
      `The store moves ${describeContents(volume)} to the other volumes, so that this one can be removed. ` +
      'The volume serves reads in the meantime.',
  },
  {
    verb: 'retire',
    label: 'Retire',
    operation: 'retireVolume',
    states: ['active', 'full', 'suspect', 'gone', 'draining'],
    explain: (volume: VolumeStatus) =>
      `The store stops using this volume, and restores ${describeContents(volume)} from the other copies. ` +
      'This is for a broken disk. If it still works, drain it instead.',
  },
  {
    verb: 'forget',
    label: 'Forget',
    operation: 'forgetVolume',
    states: ['drained', 'retired'],
    explain: () => 'The volume is removed from the store, unless it may have the only copy of a block.',
  },
] as const;

function actionsOn(volume: VolumeStatus, { store, job }: StorageProps): Action[] {
  const { id, name, state } = volume;
  const simple = simpleJobs.map(
    ({ verb, label, operation, states, explain }): Action => ({
      id: `${verb}:${id}`,
      label,
      needs: { action: `admin:${operation}` },
      applies: states.some((each) => each === state),
      dialog: (onClose) => (
        <ActionDialog
          title={`${label} volume ${name}`}
          label={label}
          command={sh`copyset volume ${verb} ${name}`}
          confirmName={verb === 'heal' ? undefined : name}
          run={({ force }) =>
            job.start((signal) => streamAdmin(operation, { volume: id, ...(force && { force }) }, signal))
          }
          onClose={onClose}
        >
          <Text>{explain(volume)}</Text>
        </ActionDialog>
      ),
    }),
  );
  const weigh: Action = {
    id: `weight:${id}`,
    label: 'Change weight',
    needs: { action: 'admin:setVolume' },
    applies: state === 'active' || state === 'full',
    dialog: (onClose) => <WeightDialog volume={volume} onClose={onClose} />,
  };
  return [...simple, weigh].toSpliced(2, 0, {
    id: `replace:${id}`,
    label: 'Replace',
    needs: { action: 'admin:replaceVolume' },
    dialog: (onClose) => <ReplaceDialog volume={volume} store={store} job={job} onClose={onClose} />,
  });
}

function WeightDialog({ volume, onClose }: Pick<ReplaceProps, 'volume' | 'onClose'>) {
  const { id, name, isWeightChosen } = volume;
  const [weight, setWeight] = useInputState(isWeightChosen ? String(volume.weight) : '');
  const run = ({ force }: { readonly force: boolean }) =>
    weight === ''
      ? callAdmin('reweightVolumes', { volume: id })
      : callAdmin('setVolume', { volume: id, weight: Number(weight), force });
  return (
    <ActionDialog
      title={`Change the weight of volume ${name}`}
      label="Change weight"
      command={weight === '' ? sh`copyset volume reweight ${name}` : sh`copyset volume set ${name} --weight ${weight}`}
      isDisabled={weight !== '' && !(Number(weight) > 0)}
      run={run}
      onClose={onClose}
    >
      <Text>
        A volume stores data in proportion to its weight, which is {volume.weight} now. Data moves in the background.
      </Text>
      <TextInput
        label="Weight"
        description="If you leave it empty, all volumes without a weight of your choice get one by their capacity."
        value={weight}
        onChange={setWeight}
        data-autofocus
      />
    </ActionDialog>
  );
}

type ReplaceProps = StorageProps & { readonly volume: VolumeStatus; readonly onClose: () => void };

function ReplaceDialog({ volume, store, job, onClose }: ReplaceProps) {
  const { id, name, node } = volume;
  const [path, setPath] = useInputState('');
  const { isAdministrator } = useSession();
  const command = path ? sh`copyset volume replace ${name} ${path}` : sh`copyset volume replace ${name}`;
  const isElsewhere = node !== store.node && isDirectory(volume.path) && isDirectory(path || volume.path);
  return (
    <ActionDialog
      title={`Replace volume ${name}`}
      label="Replace"
      command={command}
      confirmName={isElsewhere ? undefined : name}
      isDisabled={isElsewhere}
      run={({ force }) =>
        job.start((signal) => streamAdmin('replaceVolume', { volume: id, force, ...(path && { path }) }, signal))
      }
      onClose={onClose}
    >
      <Text>
        The new volume gets {describeContents(volume)}, and the failure domain of the old one. The store then forgets
        the old volume.
      </Text>
      {isAdministrator && (
        <TextInput
          label="Directory on the new disk"
          description="Leave it empty if the new disk is mounted where the old one was."
          placeholder={volume.path}
          value={path}
          onChange={setPath}
          data-autofocus
        />
      )}
      {isElsewhere && (
        <Notice tone="warn">
          This disk is in node {node}. Open the console of that node, or run the command there.
          {node !== undefined && path === '' && volume.state !== 'active' && (
            <Anchor component={Link} href={newDisksOf(node).href} c="inherit" underline="always" display="block">
              {newDisksOf(node).label}
            </Anchor>
          )}
        </Notice>
      )}
    </ActionDialog>
  );
}
