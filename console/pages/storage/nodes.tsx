/** The nodes of a site, grouped by zone and rack. */

import { Box, Group, Stack, Text, Title } from '@mantine/core';
import { Server, ServerOff } from 'lucide-react';
import { printDuration } from '../../../src/clients/terminal/print.ts';
import { describeMember } from '../../../src/contracts/admin/catalog-database.ts';
import { describeManaged } from '../../../src/contracts/admin/managed-members.ts';
import type { NodeStatus } from '../../../src/contracts/admin/site-status.ts';
import { ActionMenu, useParameter } from '../../ui/actions.tsx';
import { Notice } from '../../ui/notice.tsx';
import { SearchInput } from '../../ui/search-input.tsx';
import { Badge } from '../../ui/state.tsx';
import { nodeActions } from './node-actions.tsx';
import { isDiskOf, type StorageProps, Volumes } from './volumes.tsx';

/** The page is drawn again with every status, so a large site shows only some of its nodes. */
const maxShown = 24;

const tones = { up: 'good', starting: 'accent', unreachable: 'bad', down: 'bad' } as const;

function placeOf({ zone, rack }: NodeStatus): string {
  return [zone && `Zone ${zone}`, rack && `Rack ${rack}`].filter(Boolean).join(' · ') || 'Nodes';
}

export function Nodes({ store, job }: StorageProps) {
  const { nodes = [], volumes } = store;
  const [search, setSearch] = useParameter('search');
  const troubled = new Set(volumes.filter(({ state }) => state !== 'active').map(({ node }) => node));
  const isFine = ({ name, state }: NodeStatus) => Number(state === 'up' && !troubled.has(name));
  const labelOf = (node: NodeStatus) => `${placeOf(node)} ${node.name}`;
  const found = nodes.filter((node) => labelOf(node).toLowerCase().includes(search.toLowerCase()));
  const shown = found
    .toSorted((left, right) => isFine(left) - isFine(right))
    .slice(0, maxShown)
    .toSorted((left, right) => labelOf(left).localeCompare(labelOf(right), 'en', { numeric: true }));
  return (
    <>
      {store.database?.managed && <Text c="dimmed">{describeManaged(store.database.managed)}</Text>}
      {(nodes.length > 6 || search !== '') && (
        <SearchInput
          aria-label="Find a node, rack or zone"
          placeholder="Find a node, rack or zone"
          value={search}
          onChange={setSearch}
          maw="22rem"
        />
      )}
      {[...Map.groupBy(shown, placeOf)].map(([place, members]) => (
        <Stack key={place} gap="xs">
          <Title order={2}>{place}</Title>
          <div className="nodes">
            {members.map((node) => (
              <NodeCard key={node.name} node={node} store={store} job={job} />
            ))}
          </div>
        </Stack>
      ))}
      {found.length === 0 && <Text c="dimmed">No node matches the search.</Text>}
      {found.length > maxShown && (
        <Text c="dimmed">
          These are {maxShown} of {found.length} nodes; those that need attention were chosen first. Search for the
          others.
        </Text>
      )}
    </>
  );
}

function NodeCard({ node, store, job }: StorageProps & { readonly node: NodeStatus }) {
  const { name, state, endpoint, isCoordinator, isInMaintenance } = node;
  const Icon = tones[state] === 'bad' ? ServerOff : Server;
  const { database } = store;
  const members = database?.members.filter(({ nodes }) => nodes.includes(name)) ?? [];
  const details = [
    endpoint.replace(/^\w+:\/\//, '') || node.address,
    name === store.node && 'this node',
    isCoordinator && 'coordinator',
    ...members.map((member) => database && `with ${describeMember(database, member)} (${member.state})`),
  ];
  const disks = store.volumes.filter((volume) => isDiskOf(volume, name));
  const note = noteOn(node, disks.length);
  return (
    <section className="card" aria-label={`Node ${name}`}>
      <Group px="lg" py="md" wrap="nowrap">
        <div
          className="symbol"
          data-tone={tones[state] === 'bad' ? 'bad' : 'neutral'}
          style={{ width: 38, height: 38 }}
        >
          <Icon size={19} aria-hidden />
        </div>
        <Box flex={1} miw={0}>
          <Group gap="xs">
            <Title order={3}>{name}</Title>
            <Badge tone={tones[state]}>{state}</Badge>
            {isInMaintenance && <Badge tone="warn">in maintenance</Badge>}
          </Group>
          <Text size="xs" c="dimmed">
            {details.filter(Boolean).join(' · ')}
          </Text>
        </Box>
        <ActionMenu of={`node ${name}`} actions={nodeActions(node, { store, job })} />
      </Group>
      {note !== undefined && (
        <Box px="lg" pb="md">
          <Notice tone={state === 'up' && node.cannotReach.length === 0 ? 'neutral' : 'warn'}>{note}</Notice>
        </Box>
      )}
      <Volumes volumes={disks} store={store} job={job} />
    </section>
  );
}

function noteOn(
  { state, absence, cannotReach, disks, hasWrongClock, awaitsStart, isLeftOut, address }: NodeStatus,
  diskCount: number,
): string | undefined {
  if (awaitsStart) return `It has joined at ${address} and has the keys of the site, but has not started.`;
  if (isLeftOut) return 'It has been missing since the catalog was recovered. Let it join again, or replace it.';
  if (hasWrongClock) return 'Its clock is far from those of the other nodes, so it is not ready.';
  if (absence?.lostInMs !== undefined)
    return `Unless it returns within ${printDuration(absence.lostInMs)}, its copies are restored on the other nodes.`;
  if (absence !== undefined) return `The site waits for it, because ${absence.obstacle}.`;
  if (cannotReach.length > 0) return `It cannot reach ${cannotReach.join(', ')}.`;
  if (disks === 'drained')
    return `The node is empty. To remove it, ${state === 'down' ? '' : 'stop it and '}choose “Forget”.`;
  return diskCount === 0 ? 'The node has no disks.' : undefined;
}
