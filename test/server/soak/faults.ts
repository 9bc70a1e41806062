/** The faults of the servers in a soak test. Each is counted only when its effect has been seen. */
import { writeSync } from 'node:fs';
import { open, readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setTimeout as wait } from 'node:timers/promises';
import { pick, type Random } from '../../../src/base/random.ts';
import { identify } from './content.ts';
import type { Deployment, Server } from './deployment.ts';
import type { Traffic } from './traffic.ts';

type Scene = { readonly deployment: Deployment; readonly traffic: Traffic; readonly random: Random };

export function killThread({ deployment, random }: Scene): void {
  process.kill(pick(random, deployment.servers).pid, 'SIGURG');
}

export function stallWrite({ deployment, random }: Scene): void {
  process.kill(pick<Server>(random, deployment.nodes).pid, 'SIGWINCH');
}

/** The pause is long enough for hedged reads and for writes that continue without the node, but keeps its lease. */
export async function pauseServer({ deployment, traffic, random }: Scene): Promise<void> {
  const { pid } = pick(random, deployment.servers);
  process.kill(pid, 'SIGSTOP');
  try {
    await wait(200 + random.integer(deployment.servers.length === 1 ? 300 : 2_500));
    if (/^State:\s+T/m.test(await readFile(`/proc/${pid}/status`, 'utf8'))) traffic.count('paused servers');
  } finally {
    process.kill(pid, 'SIGCONT');
  }
}

/** Damages the caches of the edges, and always the same volume, so that every block keeps enough good copies. */
export async function damageCopies(scene: Scene): Promise<void> {
  const { volumes, nodes, edges } = scene.deployment;
  await Promise.all([
    damageIn(join(volumes[0]?.path ?? '', 'segments'), nodes, scene),
    ...edges.map((edge) => damageIn(join(edge.directory, 'blocks'), [edge], scene)),
  ]);
}

/** Tries random places until it has hit an object, and then reads that place. */
async function damageIn(folder: string, readers: readonly Server[], scene: Scene): Promise<void> {
  const files = (await readdir(folder, { recursive: true })).filter((name) => /(\.seg|-\d+)$/.test(name));
  for (let tries = 0; tries < 20 && files.length > 0; tries++) {
    const hit = await damagePlace(join(folder, pick(scene.random, files)), scene).catch(unlessDeleted);
    if (hit === undefined) continue;
    const range = [scene.random.integer(hit.at + 1), hit.object.bytes] as const;
    return void (await Promise.all(readers.map((server) => scene.traffic.download(hit.object, server, { range }))));
  }
}

async function damagePlace(path: string, { deployment, traffic, random }: Scene) {
  await using file = await open(path, 'r+');
  const position = random.integer((await file.stat()).size + 1);
  const { buffer } = await file.read(Buffer.alloc(256), 0, 256, position);
  const flip = (at: number) => writeSync(file.fd, Buffer.of(~(buffer[at] ?? 0)), 0, 1, position + at);
  const isCiphertext = new Set(buffer).size > 150;
  if (isCiphertext) return void flip(128);
  const { id = 0, from = 0 } = identify(buffer) ?? {};
  const object = traffic.objects.get(id);
  // `sendfile` cannot notice that a page changes on its way to the client; see docs/design/reads.md.
  if (object === undefined || (object.readers > 0 && !deployment.shape.hasTls)) return undefined;
  flip(8);
  return { object, at: Math.min(from + 8, object.bytes - 1) };
}

function unlessDeleted(error: NodeJS.ErrnoException): undefined {
  if (error.code !== 'ENOENT') throw error;
}

/** Counts the faults that the servers have noticed. */
export function noticedFaults({ log, edges }: Deployment): Record<string, number> {
  const text = log();
  const count = (pattern: RegExp) => text.match(pattern)?.length ?? 0;
  return {
    'killed threads': count(/thread ended unexpectedly/g),
    'stalled writes': count(/A stalled write continues/g),
    'damaged copies': count(/Corrupt replica detected/g),
    ...(edges.length > 0 && { 'damaged blocks of edges': count(/A cached block cannot be read/g) }),
  };
}

/**
 * Returns the lines of the log that no fault explains. A write from freed memory damages only one copy, which the other
 * copies would hide from the tenants.
 */
export function unexplainedLines({ log, volumes }: Deployment): string[] {
  const isInjected = (line: string) => line.includes(volumes[0]?.id ?? '') || line.includes('A cached block');
  const lines = log().split('\n');
  return lines.filter(
    (line) => /"bug"|with changed bytes/.test(line) || (line.includes('"block.damaged"') && !isInjected(line)),
  );
}
