/**
 * Draws this site at the left and the others at the right, with an arrow for each direction in which data flows. A site
 * knows only its own links, so the picture is a star and needs no graph library.
 */
import { Group, Stack, Text } from '@mantine/core';
import { useMediaQuery } from '@mantine/hooks';
import { Server, ServerOff } from 'lucide-react';
import { counted } from '../../../src/base/text/counted.ts';
import type { GroupSiteStatus, GroupStatus } from '../../../src/contracts/admin/group-service.ts';
import {
  type BucketLink,
  type BucketReplicationStatus,
  linksOf,
} from '../../../src/contracts/admin/replication-status.ts';
import { Badge } from '../../ui/state.tsx';
import { describeLinks, describeWatermark, siteTones, toneOf } from './links.ts';
import './picture.css';

const width = 960;
const card = { width: 200, padding: 10, gap: 18 };
const laneHeight = 62;
/** The distance between the arrows where they meet this site. */
const portHeight = 14;
/** The arrows bend until here, and then run straight, so that they can carry text. */
const bendEnd = 320;
const peerX = width - card.width - 1;

/** The links of all buckets in one direction. A site without links has one empty lane. */
type Lane = { readonly links: readonly BucketLink[]; readonly isOutgoing: boolean; readonly y: number };
type Peer = { readonly site: GroupSiteStatus; readonly y: number; readonly height: number; readonly lanes: Lane[] };

function layOut({ self, sites }: GroupStatus, all: readonly BucketLink[]): Peer[] {
  const peers: Peer[] = [];
  let y = 1;
  for (const site of sites.filter(({ name }) => name !== self)) {
    const outgoing = all.filter(({ from, to }) => from === self && to === site.name);
    const incoming = all.filter(({ from, to }) => from === site.name && to === self);
    const used = [outgoing, incoming].filter(({ length }) => length > 0);
    const lanes = (used.length === 0 ? [outgoing] : used).map((links, at) => ({
      links,
      isOutgoing: links === outgoing,
      y: y + card.padding + (at + 0.5) * laneHeight,
    }));
    const height = 2 * card.padding + lanes.length * laneHeight;
    peers.push({ site, y, height, lanes });
    y += height + card.gap;
  }
  return peers;
}

type Props = { readonly group: GroupStatus; readonly replication: readonly BucketReplicationStatus[] };

export function Picture({ group, replication }: Props) {
  const peers = layOut(group, linksOf(replication));
  const isNarrow = useMediaQuery('(max-width: 48rem)', false, { getInitialValueInEffect: false });
  if (isNarrow) return <PeerList group={group} peers={peers} />;
  const lanes = peers.flatMap((peer) => peer.lanes);
  const ownHeight = 2 * card.padding + Math.max(laneHeight, lanes.length * portHeight);
  const height = Math.max(ownHeight + 2, ...peers.map((peer) => peer.y + peer.height + 1));
  const rolesOf = (name: string) => ({
    homeOf: replication.filter(({ home }) => home === name).length,
    isActive: name === group.activeSite,
  });
  const portOf = (lane: Lane) => height / 2 + (lanes.indexOf(lane) - (lanes.length - 1) / 2) * portHeight;
  const self = { name: group.self, state: 'this-site' } as const;
  return (
    <svg className="sites-picture" viewBox={`0 0 ${width} ${height}`} role="img" aria-label={inWords(group, peers)}>
      {lanes.map((lane) => (
        <Arrow key={lane.y} lane={lane} portY={portOf(lane)} />
      ))}
      <SiteCard site={self} {...rolesOf(self.name)} x={1} y={(height - ownHeight) / 2} height={ownHeight} />
      {peers.map((peer) => (
        <SiteCard key={peer.site.name} {...peer} {...rolesOf(peer.site.name)} x={peerX} />
      ))}
    </svg>
  );
}

/** On a phone, the text of the picture would be too small to read. */
function PeerList({ group, peers }: { readonly group: GroupStatus; readonly peers: readonly Peer[] }) {
  const { self, activeSite } = group;
  return (
    <Stack>
      <Text>
        This is site {self}. {activeSite !== undefined && `The active site is ${activeSite}.`}
      </Text>
      {peers.map(({ site: { name, state }, lanes }) => (
        <Stack key={name} gap={4}>
          <Group gap="xs">
            <Text fw={600}>{name}</Text>
            <Badge tone={siteTones[state]}>{state}</Badge>
          </Group>
          {lanes.map(({ links, isOutgoing, y }) =>
            links.length === 0 ? (
              <Text key={y} c="dimmed">
                no shared bucket
              </Text>
            ) : (
              <Text key={y} data-tone={toneOf(links)}>
                {isOutgoing ? `${self} → ${name}` : `${name} → ${self}`}:{' '}
                <Text span c="var(--tone)" fw={500}>
                  {describeLinks(links)}
                </Text>
                <Text span display="block" size="xs" c="dimmed">
                  {counted(links.length, 'bucket')} · {describeWatermark(links)}
                </Text>
              </Text>
            ),
          )}
        </Stack>
      ))}
    </Stack>
  );
}

function inWords({ self, activeSite }: GroupStatus, peers: readonly Peer[]): string {
  const sentences = peers.flatMap(({ site, lanes }) => [
    `Site ${site.name} is ${site.state}.`,
    ...lanes.map(({ links, isOutgoing }) => {
      const pair = isOutgoing ? `${self} to ${site.name}` : `${site.name} to ${self}`;
      return links.length === 0
        ? 'It shares no bucket with this site.'
        : `From ${pair}: ${counted(links.length, 'bucket')}, ${describeLinks(links)}, ${describeWatermark(links)}.`;
    }),
  ]);
  const active = activeSite === undefined ? [] : [`The active site is ${activeSite}.`];
  return [`This is site ${self}.`, ...active, ...sentences].join(' ');
}

function Arrow({ lane: { links, isOutgoing, y }, portY }: { readonly lane: Lane; readonly portY: number }) {
  const [start, end] = [card.width + 12, peerX - 11];
  const [bend, middle] = [(start + bendEnd) / 2, width / 2 + (portY === y ? 0 : 40)];
  const tip = isOutgoing ? `M${end + 7} ${y} l-11 -5.5 v11 z` : `M${start - 7} ${portY} l11 -5.5 v11 z`;
  return (
    <g data-tone={links.length === 0 ? 'neutral' : toneOf(links)} textAnchor="middle">
      <path className="wire" d={`M${start} ${portY} C${bend} ${portY} ${bend} ${y} ${bendEnd} ${y} H${end}`} />
      <text className="state" x={middle} y={y - 9}>
        {links.length === 0 ? 'no shared bucket' : describeLinks(links)}
      </text>
      {links.length > 0 && (
        <>
          <path className="tip" d={tip} />
          <text className="detail" x={middle} y={y + 18}>
            {counted(links.length, 'bucket')} · {describeWatermark(links)}
          </text>
        </>
      )}
    </g>
  );
}

type CardProps = {
  readonly site: Pick<GroupSiteStatus, 'name' | 'state'>;
  /** The number of replicated buckets whose home the site is. */
  readonly homeOf: number;
  /** Whether it is the active site of this site's pair. */
  readonly isActive: boolean;
  readonly x: number;
  readonly y: number;
  readonly height: number;
};

function SiteCard({ site: { name, state }, homeOf, isActive, x, y, height }: CardProps) {
  const Icon = state === 'unreachable' ? ServerOff : Server;
  const top = height / 2 - (homeOf === 0 ? 3 : 11);
  return (
    <g data-tone={siteTones[state]} transform={`translate(${x} ${y})`}>
      <title>{name}</title>
      <rect width={card.width} height={height} rx={12} />
      <Icon x={18} y={height / 2 - 12} size={24} strokeWidth={1.75} />
      <text className="name" x={56} y={top}>
        {name.length > 14 ? `${name.slice(0, 13)}…` : name}
      </text>
      <text className="state" x={56} y={top + 17}>
        {state.replace('-', ' ')}
        {isActive && ' · active'}
      </text>
      {homeOf > 0 && (
        <text className="detail" x={56} y={top + 33}>
          home of {counted(homeOf, 'bucket')}
        </text>
      )}
    </g>
  );
}
