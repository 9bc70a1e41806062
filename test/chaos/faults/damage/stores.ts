/**
 * Damages the files of a server. `status` cannot know of damage that nothing has read, so each fault reads and scrubs
 * before the next one may begin. checks/redundancy.ts later verifies the repair on the disks.
 */
import { relative } from 'node:path';
import { pick, type Random, shuffled } from '../../../../src/base/random.ts';
import { systemDisk } from '../../backends/backend.ts';
import { ifPresent, type Piece, sparePieces, takeCensus } from '../../checks/census.ts';
import { insist } from '../../checks/reader.ts';
import { blocksOf } from '../../checks/redundancy.ts';
import type { Site } from '../../deployment/deployment.ts';
import { filesBelow } from '../../deployment/files.ts';
import { followLog } from '../../deployment/logs.ts';
import type { Node } from '../../deployment/node.ts';
import type { SitePlan } from '../../deployment/plan.ts';
import { runLine } from '../../operator/run-line.ts';
import type { World } from '../../world.ts';
import { hasDisks } from '../disks.ts';
import type { Begun, Fault } from '../fault.ts';
import { untilJobsHaveRun } from '../jobs.ts';
import {
  chooseSafeSite,
  expectInStatus,
  expectService,
  expectSuccess,
  patienceMs,
  type SafeSite,
} from '../safe-site.ts';
import { allHarms, flipBit, type Harm, inflict, watchForReplacement } from './harms.ts';

type Kind = {
  readonly home: 'volume' | 'data directory';
  /** Matches the paths of the files within their home. */
  readonly files: RegExp;
  /** Matches the message about the damage in the log or from the scrub. A replaced file also counts as a sign. */
  readonly sign?: RegExp;
  /** Whether the server reads the files while it runs. Each harm is then a variant of its own. */
  readonly isInUse?: true;
  /** The server reads such a file at startup, but treats a damaged end as an interrupted write, and says nothing. */
  readonly isLog?: true;
  /** A directory without its identity may belong to another store, so the server must leave it alone. */
  readonly needsNewDisk?: true;
  /** A command that uses the files, and must work again. */
  readonly command?: string;
};

const badCopies = /"findings"|replica detected|Missing copies found|lost files|Volume lost|Volume cannot be opened/;

const ofEveryNode: Record<string, Kind> = {
  segments: { home: 'volume', files: /^segments\/.*\.seg$/, sign: badCopies, isInUse: true },
  'small files of a volume': {
    home: 'volume',
    files: /\.idx$|^(position|catalog-mark|catalog-claim|root-key(-shares)?)\.json$/,
  },
  'small files of the data directory': {
    home: 'data directory',
    files: /^(store|run)\.json$/,
    sign: /Restoring the store|is damaged/,
  },
  'identity of a volume': {
    home: 'volume',
    files: /^identity\.json$/,
    sign: /Volume cannot be opened/,
    needsNewDisk: true,
  },
};

const badJournal = /Journal (is damaged|has failed|could not be verified|was restored)/;
const verify = 'copyset catalog verify';
const ofSingleServer: Record<string, Kind> = {
  'journal log': {
    home: 'volume',
    files: /^journal\/log-/,
    sign: badJournal,
    isLog: true,
    isInUse: true,
    command: verify,
  },
  'journal snapshot': { home: 'volume', files: /^journal\/snapshot-/, sign: badJournal, command: verify },
  database: { home: 'data directory', files: /^catalog\/catalog\.sqlite(-wal)?$/, isInUse: true, command: verify },
  'log of the database': {
    home: 'data directory',
    files: /^catalog\/catalog\.sqlite-wal$/,
    isLog: true,
    command: verify,
  },
};

type Case = { readonly kind: Kind; readonly harm?: Harm; readonly isRunning?: boolean };

function casesOf([name, kind]: [string, Kind]): [string, Case][] {
  if (!kind.isInUse) return [[name, { kind }]];
  return allHarms.flatMap((harm): [string, Case][] => [
    [`${name}, ${harm}`, { kind, harm }],
    [`${name}, ${harm} in use`, { kind, harm, isRunning: true }],
  ]);
}

function damagedFiles(kinds: Record<string, Kind>, fits: (site: SitePlan) => boolean): Fault {
  const cases = new Map(Object.entries(kinds).flatMap(casesOf));
  return {
    fits: ({ sites }) => sites.some(fits),
    variants: [...cases.keys()],
    begin: async (world, random, variant) => {
      const safe = await chooseSafeSite(world, random, fits);
      return safe && (await damageFiles(world, safe, cases.get(variant) as Case, random));
    },
  };
}

async function damageFiles(world: World, { site, volume }: SafeSite, chosen: Case, random: Random): Promise<Begun> {
  const { kind, isRunning, harm = pick(random, allHarms) } = chosen;
  const { node } = volume;
  const { host } = node;
  const home = kind.home === 'volume' ? volume.folder : host.outerPath(systemDisk, 'data');
  const logs = site.nodes.map(followLog);
  if (!isRunning) await host.kill();
  const candidates = (await filesBelow(home)).filter((path) => kind.files.test(relative(home, path)));
  const paths = inflict(harm, candidates, random);
  const replacements = paths.map(watchForReplacement);
  await host.syncDisk(kind.home === 'volume' ? volume.disk : systemDisk);
  host.boot();
  const names = paths.map((path) => relative(host.outerPath(), path)).join(', ');
  world.timeline.say(`On ${node.name}, ${isRunning ? 'while it runs' : 'during a reboot'}: ${harm}: ${names}.`);

  await readAfterStart(world, site, random);
  // A server that starts must notice by itself that files are missing.
  const findings = !isRunning && harm === 'deleted' ? '' : await scrub(world, node);
  if (kind.command !== undefined) await expectSuccess(world, node, kind.command);
  const hasMet = () =>
    kind.sign?.test(findings + logs.map((read) => read()).join()) || replacements.some((isDone) => isDone());
  const isMet =
    (kind.isLog && !isRunning && paths.length > 0) || (await insist(patienceMs / 3, async () => hasMet() || undefined));
  world.timeline.count('fault: damage that a server has met', isMet === true);
  if (kind.needsNewDisk) {
    await expectInStatus(world, node, `that ${volume.disk} is unusable`, ({ issues }) =>
      issues.some(({ about }) => about.volume === volume.id),
    );
    await host.installDisk(volume.disk, 600);
    return { text: `The operator puts an empty disk in place of ${volume.disk} of ${node.name}.` };
  }
  return { text: `${node.name} is left to repair the damage.` };
}

async function readAfterStart(world: World, site: Site, random: Random): Promise<void> {
  for (const node of site.nodes) await insist(patienceMs, async () => (await node.isReady()) || undefined);
  await expectService(world, site, { kind: 'reads', despite: 'only redundant data is damaged' }, random);
}

/** Returns the output. A scrub fails if it cannot repair the damage, which `status` must then show. */
async function scrub(world: World, node: Node): Promise<string> {
  return (await runLine(world, node, 'copyset scrub', patienceMs)).out;
}

/** Only the pieces at their proper places count, because a server does not look for those that a move has left. */
async function chooseSparePieces(world: World, { volumes, volume }: SafeSite, random: Random): Promise<Piece[]> {
  const proper = new Set<string>();
  for (const object of world.history.objects.slice(-100)) {
    for (const { block, copies, placement } of await blocksOf(volume.node, object).catch(() => [])) {
      if (copies.length > placement.copies) continue;
      for (const copy of copies) proper.add(`${block} ${copy.volume} ${(copy.fragment?.index ?? -1) + 1}`);
    }
  }
  return takeCensus(volumes).flatMap((all) => {
    const pieces = all.filter((piece) => proper.has(`${piece.name} ${piece.volume.id} ${piece.fragment}`));
    return shuffled(random, pieces).slice(0, Math.max(0, sparePieces(pieces)));
  });
}

/**
 * Damages as many pieces as each block can spare. Data is lost if the store spreads the damage or deletes an intact
 * piece.
 */
const allSparePieces: Fault = {
  fits: hasDisks,
  drillsOn: ['coded server', 'cluster'],
  variants: ['found by clients', 'found by jobs'],
  begin: async (world, random, variant) => {
    const safe = await chooseSafeSite(world, random);
    if (safe === undefined) return undefined;
    const { site, volume } = safe;
    const logs = site.nodes.map(followLog);
    const victims = await chooseSparePieces(world, safe, random);
    for (const { file, position, bytes } of victims.filter((piece) => piece.bytes > 0))
      ifPresent(() => flipBit(file, position + random.integer(bytes), random));
    world.timeline.say(`In ${site.name}, a bit flips in each of the ${victims.length} pieces that blocks can spare.`);
    if (variant === 'found by jobs') {
      await runLine(world, volume.node, 'copyset backup create', patienceMs);
      await untilJobsHaveRun(world, ['collection'], [site]);
    } else {
      // A restart empties the caches.
      for (const { host } of site.nodes) await host.kill();
      for (const { host } of site.nodes) host.boot();
      await readAfterStart(world, site, random);
    }
    const evidence = (await scrub(world, volume.node)) + logs.map((read) => read()).join();
    world.timeline.count('fault: damage that a server has met', badCopies.test(evidence));
    return { text: `Site ${site.name} is left to repair the damage.` };
  },
};

export const damagedStores: Record<string, Fault> = {
  'damaged files of a node': {
    ...damagedFiles(ofEveryNode, ({ hasS3Volumes }) => !hasS3Volumes),
    drillsOn: ['coded server', 'cluster'],
  },
  'damaged files of the catalog': damagedFiles(ofSingleServer, ({ catalog }) => catalog === 'SQLite'),
  'damage in all spare copies': allSparePieces,
};
