/** Three cards that say where the data is: on the disks of this site, in other sites, and in backups. */
import { Anchor, Group, SimpleGrid, Stack, Text, Title } from '@mantine/core';
import { Archive, Globe, HardDrive, type LucideIcon } from 'lucide-react';
import type { ReactNode } from 'react';
import { Link } from 'wouter';
import { counted } from '../../../src/base/text/counted.ts';
import { printDuration } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { Issue } from '../../../src/contracts/admin/issues.ts';
import { linksOf } from '../../../src/contracts/admin/replication-status.ts';
import { Ago } from '../../ui/data.tsx';
import { Badge, type Tone } from '../../ui/state.tsx';

type Layer = { readonly tone: Tone; readonly state: string; readonly value: ReactNode; readonly detail: ReactNode };

export function Protection({ status }: { readonly status: StoreStatus }) {
  return (
    <SimpleGrid cols={{ base: 1, md: 3 }} spacing="lg">
      <Card title="This site" icon={HardDrive} href="/storage" layer={describeVolumes(status)} />
      <Card title="Other sites" icon={Globe} href="/sites" layer={describeSites(status)} />
      <Card title="Backups" icon={Archive} href="/backups" layer={describeBackups(status)} />
    </SimpleGrid>
  );
}

type CardProps = { readonly title: string; readonly icon: LucideIcon; readonly href: string; readonly layer: Layer };

function Card({ title, icon: Icon, href, layer }: CardProps) {
  return (
    <Stack component="section" aria-label={title} className="card" p="lg" gap={4}>
      <Group gap="xs" mb="xs" wrap="nowrap">
        <Icon size={17} color="var(--dimmed)" aria-hidden />
        <Title order={2} size="0.875rem" flex={1}>
          <Anchor component={Link} href={href} inherit c="inherit">
            {title}
          </Anchor>
        </Title>
        <Badge tone={layer.tone}>{layer.state}</Badge>
      </Group>
      <Text size="xl" fw={600}>
        {layer.value}
      </Text>
      <Text c="dimmed">{layer.detail}</Text>
    </Stack>
  );
}

function describeVolumes(status: StoreStatus): Layer {
  const { volumes, nodes, copies, underReplicatedBlocks, safety } = status;
  const inUse = volumes.filter(({ state, isLost }) => isLost || (state !== 'drained' && state !== 'retired'));
  const lost = inUse.filter(({ isLost }) => isLost).length;
  const offline = inUse.filter(({ state }) => state === 'gone' || state === 'suspect').length;
  const down = nodes?.filter(({ state }) => state !== 'up').length ?? 0;
  const upOf = (away: number, all: number, noun: string) =>
    `${away === 0 ? '' : `${all - away} of `}${counted(all, noun)}`;
  const volumesUp = upOf(offline + lost, inUse.length, 'volume');
  const size = nodes === undefined ? 'One server' : volumesUp;
  const layout = `${size}. New buckets get ${counted(copies, 'copy', 'copies')}.`;
  const facts = {
    value: nodes === undefined ? volumesUp : `${upOf(down, nodes.length, 'node')} up`,
    detail: layout + describeCatalogCopies(status),
  };
  if (safety === 'lost') return { ...facts, tone: 'bad', state: 'Data lost' };
  if (offline + lost + down > 0) return { ...facts, tone: 'warn', state: 'Degraded' };
  if (underReplicatedBlocks > 0) return { ...facts, tone: 'warn', state: 'Repairing' };
  if (safety === 'unknown') return { ...facts, tone: 'warn', state: 'Unknown' };
  if (safety === 'degraded' && !isDegradedElsewhere(status)) return { ...facts, tone: 'warn', state: 'Degraded' };
  if (safety === 'exposed') return { ...facts, tone: 'warn', state: 'Exposed' };
  if (problemsOf(status).some(isOfThisSite)) return { ...facts, tone: 'warn', state: 'Needs attention' };
  return { ...facts, tone: 'good', state: 'Healthy' };
}

const problemsOf = ({ issues }: StoreStatus) => issues.filter(({ severity }) => severity === 'problem');

const isOfThisSite = ({ code }: Issue) => ['volume', 'node', 'catalog'].includes(code.split('.')[0] ?? '');

/** Whether the card of the other sites or of the backups explains why the data is not fully protected. */
function isDegradedElsewhere(status: StoreStatus): boolean {
  const isTroubled = ({ tone }: Layer) => tone === 'warn' || tone === 'bad';
  return !problemsOf(status).some(isOfThisSite) && [describeSites(status), describeBackups(status)].some(isTroubled);
}

function describeCatalogCopies({ catalogCopies = [] }: StoreStatus): string {
  if (catalogCopies.length === 0) return '';
  const agesMs = catalogCopies.filter(({ exists }) => exists).map(({ ageMs }) => ageMs);
  if (agesMs.length === 0) return ' The catalog has no copy in a volume yet.';
  return ` The newest copy of the catalog is ${printDuration(Math.min(...agesMs))} old.`;
}

/** Foreign targets count as other sites. Edges do not, because they only cache. */
function describeSites({ group, replication = [], targets = [] }: StoreStatus): Layer {
  const links = linksOf(replication);
  const copies = [...links, ...targets];
  if (copies.length === 0) {
    const detail =
      group === undefined
        ? 'A second site keeps your data safe if this one is lost.'
        : 'The sites are connected, but no bucket is replicated.';
    return { tone: 'neutral', state: 'Off', value: 'No replicas', detail };
  }
  const sites = new Set(links.flatMap(({ from, to }) => [from, to]).filter((name) => name !== group?.self));
  const places = [...sites, ...targets.map(({ name }) => name)];
  const buckets = counted(new Set(copies.map(({ bucket }) => bucket)).size, 'bucket');
  const oldestMs = Math.min(...copies.map(({ watermarkMs = 0 }) => watermarkMs));
  const facts = {
    value: `${buckets} in ${places.length === 1 ? places[0] : `${places.length} places`}`,
    detail:
      oldestMs === 0 ? (
        'The first copy is not complete yet.'
      ) : (
        <>
          Copies are complete up to <Ago ms={oldestMs} />.
        </>
      ),
  };
  const isAny = (...states: readonly string[]) => copies.some(({ state }) => states.includes(state));
  if (isAny('stopped', 'full', 'read-only')) return { ...facts, tone: 'bad', state: 'Stopped' };
  if (isAny('unreachable')) return { ...facts, tone: 'warn', state: 'Unreachable' };
  if (links.some(({ hasColdFailure }) => hasColdFailure))
    return { ...facts, tone: 'warn', state: 'Cold volumes failed' };
  if (targets.some(({ uncopiedObjects }) => uncopiedObjects > 0))
    return { ...facts, tone: 'warn', state: 'Incomplete' };
  if (isAny('catching-up', 'scanning', 'paused')) return { ...facts, tone: 'accent', state: 'Catching up' };
  return { ...facts, tone: 'good', state: 'In sync' };
}

function describeBackups({ backups }: StoreStatus): Layer {
  if (backups === undefined)
    return {
      tone: 'neutral',
      state: 'Off',
      value: 'No backups',
      detail: 'A backup also protects against deletes and mistakes.',
    };
  const { lastGoodMs, nextMs, error, isOverdue, unreadable } = backups.backup;
  const facts = {
    value:
      lastGoodMs === undefined ? (
        'None yet'
      ) : (
        <>
          Last one <Ago ms={lastGoodMs} />
        </>
      ),
    detail:
      nextMs === undefined ? (
        'There is no schedule.'
      ) : (
        <>
          The next one is due <Ago ms={nextMs} />.
        </>
      ),
  };
  if (error !== undefined || backups.drill.error !== undefined) return { ...facts, tone: 'bad', state: 'Failed' };
  if (backups.missingKeys?.length) return { ...facts, tone: 'bad', state: 'Key missing' };
  if (backups.pruneError !== undefined) return { ...facts, tone: 'warn', state: 'Not pruned' };
  if (unreadable + backups.drill.unreadable > 0) return { ...facts, tone: 'warn', state: 'Incomplete' };
  if (isOverdue || (lastGoodMs !== undefined && backups.drill.isOverdue))
    return { ...facts, tone: 'warn', state: 'Overdue' };
  return lastGoodMs === undefined
    ? { ...facts, tone: 'neutral', state: 'Waiting' }
    : { ...facts, tone: 'good', state: 'Current' };
}
