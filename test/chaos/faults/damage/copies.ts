/** Damages the copies outside a store: its backups, its target and the cache of its edge. */
import { readdirSync, readFileSync, rmSync } from 'node:fs';
import { join, parse, relative } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { pick, type Random } from '../../../../src/base/random.ts';
import { systemDisk } from '../../backends/backend.ts';
import { ifPresent } from '../../checks/census.ts';
import { attempt } from '../../checks/deferred.ts';
import { insist, objectsOf, sessionAt } from '../../checks/reader.ts';
import { sessionAtEdge, tenantOf } from '../../clients/edge.ts';
import { put } from '../../clients/objects.ts';
import { filesBelow } from '../../deployment/files.ts';
import { followLog } from '../../deployment/logs.ts';
import type { Node } from '../../deployment/node.ts';
import { publishedBucket } from '../../deployment/plan.ts';
import { runLine } from '../../operator/run-line.ts';
import { listBackups } from '../../restores/snapshots.ts';
import { now } from '../../timeline.ts';
import type { World } from '../../world.ts';
import { type Fault, isRunning, pickIfAny } from '../fault.ts';
import { chooseSafeSite, expectInStatus, expectSuccess, patienceMs } from '../safe-site.ts';
import { allHarms, type Harm, inflict, watchForReplacement } from './harms.ts';

type Damage = { readonly files: RegExp; readonly harm: Harm };

async function harmFiles(world: World, folder: string, { files, harm }: Damage, random: Random): Promise<string[]> {
  const candidates = (await filesBelow(folder)).filter((path) => files.test(relative(folder, path)));
  const paths = inflict(harm, candidates, random);
  world.timeline.say(`In ${folder}, ${paths.length} files that match ${files} are harmed: ${harm}.`);
  return paths;
}

const damagedBackup: Fault = {
  variants: [...allHarms.map((harm) => `packs, ${harm}`), 'documents', 'index'],
  begin: async (world, random, variant) => {
    const safe = await chooseSafeSite(world, random);
    if (safe === undefined) return undefined;
    const {
      site,
      volume: { node },
    } = safe;
    const run = async (verb: string) => (await runLine(world, node, `copyset backup ${verb}`, patienceMs)).code;
    if ((await run('create')) !== 0) return undefined;
    const { snapshots = [], ownSeries } = (await attempt(world, () => listBackups(node))) ?? {};
    // A new backup repairs only the data that its own store has.
    if (new Set(snapshots.map(({ storeId }) => storeId)).size !== 1 || ownSeries === undefined) return undefined;
    const [kind, harm = pick(random, allHarms)] = variant.split(', ') as [string, Harm?];
    const folder = world.deployment.backupUrlOf(site.name);
    if (kind === 'index') {
      for (const { host } of site.nodes) {
        await host.kill();
        await harmFiles(world, host.outerPath(systemDisk, 'data', 'backup-cache'), { files: /^index-/, harm }, random);
        host.boot();
      }
    } else {
      const files = kind === 'packs' ? /^packs\/\w+\/\w+$/ : /^(catalog|snapshots)\/.*\.1$/;
      await harmFiles(world, folder, { files, harm }, random);
      // A scheduled backup may have come in between, and replaced what was missing.
      const isFound = (await run('verify')) !== 0;
      world.timeline.count('fault: damage that a server has met', isFound);
      if (isFound)
        await expectInStatus(world, node, 'the damaged backup', ({ issues }) =>
          issues.some(({ code }) => code.startsWith('backup.')),
        );
    }
    const damaged = kind === 'packs' ? readdirSync(join(folder, 'snapshots')) : [];
    // With a URL and a key, the last command does not rely on the server's index.
    const key = world.deployment.shared('backup.key');
    for (const verb of ['create', 'prune', 'verify', `verify ${folder} --series ${ownSeries} --backup-key-file ${key}`])
      await expectSuccess(world, node, `copyset backup ${verb}`);
    for (const file of damaged) world.history.damagedSnapshots.set(parse(file).name, now());
    return { text: `Site ${site.name} has made a new backup after the damage.` };
  },
};

/** Copyset does not watch a target, so the fault uses an object of its own, which no other check expects there. */
const damagedTarget: Fault = {
  variants: ['deleted', 'truncated'] satisfies Harm[],
  begin: async (world, random, variant) => {
    const safe = await chooseSafeSite(world, random);
    if (!safe?.status.targets?.some(({ name }) => name === 'nas')) return undefined;
    const { node } = safe.volume;
    const key = `damaged-${random.integer(2 ** 31)}`;
    const [path, body] = [world.deployment.shared('target', key), Buffer.from(random.bytes(10_000))];
    const isCopied = () => ifPresent(() => readFileSync(path))?.equals(body) === true;
    const untilCopied = () => insist(patienceMs, async () => isCopied() || undefined);
    await sessionAt(world, node, publishedBucket).s3('PUT', key, { body });
    if (!(await untilCopied())) return undefined;
    inflict(variant as Harm, [path], random);
    await expectSuccess(world, node, 'copyset target scan nas');
    // A file of another size may be that of another program, which Copyset reports instead of overwriting it.
    await expectInStatus(
      world,
      node,
      `that ${key} is ${variant} at the target`,
      ({ issues }) => isCopied() || issues.some(({ code }) => code === 'target.uncopied'),
    );
    if (!isCopied()) {
      rmSync(path, { force: true });
      await expectSuccess(world, node, 'copyset target scan nas');
    }
    if (!(await untilCopied())) world.timeline.report('advice', `A scan has not restored ${key} at the target.`);
    return { text: `A file of the target was ${variant}, and a scan has restored it.` };
  },
};

/** Returns whether all reads were answered. The session reports wrong bytes. */
async function readAtEdge(world: World, node: Node, beforeMs: number): Promise<boolean> {
  // Like systemd, the machine restarts an edge that has ended.
  node.host.boot();
  const objects = objectsOf(world, publishedBucket, beforeMs).slice(-20);
  const reads = objects.map((object) => sessionAtEdge(world, node, tenantOf(world, object)).exists(object));
  return !(await Promise.all(reads)).includes(undefined);
}

const filesOfEdge = { blocks: /^blocks\/\w+\/[\w-]+$/, database: /^catalog\.sqlite(-wal)?$/ };

const damagedEdge: Fault = {
  variants: Object.keys(filesOfEdge).flatMap((kind) => [
    `${kind}, in use`,
    ...allHarms.map((harm) => `${kind}, ${harm}`),
  ]),
  begin: async (world, random, variant) => {
    const node = pickIfAny(
      random,
      world.edge.nodes.filter(({ host }) => isRunning(host)),
    );
    const writer = sessionAt(world, world.deployment.nodes[0] as Node, publishedBucket, world.tenants[0]);
    await Promise.all([70_000, 140_000].map((bytes) => put(writer, random, bytes)));
    await sleep(1_000);
    const startedMs = now();
    if (node === undefined || !(await readAtEdge(world, node, startedMs))) return undefined;
    const [kind, manner] = variant.split(', ') as [keyof typeof filesOfEdge, Harm | 'in use'];
    const log = followLog(node);
    if (manner !== 'in use') await node.host.kill();
    const harm = manner === 'in use' ? pick(random, allHarms) : manner;
    const files = filesOfEdge[kind];
    const paths = await harmFiles(world, node.host.outerPath(systemDisk, 'data'), { files, harm }, random);
    const replacements = paths.map(watchForReplacement);
    if (manner === 'in use') {
      // These reads may come from memory, so a restart follows.
      await readAtEdge(world, node, startedMs);
      await node.host.kill();
    }
    let isServing = false;
    const isMet = await insist(patienceMs, async () => {
      isServing = await readAtEdge(world, node, startedMs);
      return (isServing && (/damaged/.test(log()) || replacements.some((isDone) => isDone()))) || undefined;
    });
    world.timeline.count('fault: damage that a server has met', isMet === true);
    // Amid other faults, the edge may be unable to fetch the data again. The audit reads there once more.
    if (!isServing && world.plan.drill !== undefined)
      world.timeline.report('data', `${node.name} no longer serves reads.`);
    return { text: `${node.name} is left to fetch the rest of its cache again.` };
  },
};

export const damagedCopies: Record<string, Fault> = {
  'damaged backup': damagedBackup,
  'damaged target': damagedTarget,
  'damaged files of the edge': damagedEdge,
};
