/** The operator follows the advice of `status`. */
import { rm } from 'node:fs/promises';
import { type Random, shuffled } from '../../../src/base/random.ts';
import type { Issue, Remedy } from '../../../src/contracts/admin/issues.ts';
import { type CommandResult, systemDisk } from '../backends/backend.ts';
import { addDisk, askSite } from '../deployment/deployment.ts';
import type { Node } from '../deployment/node.ts';
import { pickIfAny } from '../faults/fault.ts';
import { now } from '../timeline.ts';
import type { World } from '../world.ts';
import { runLine } from './run-line.ts';

/** These commands only show something. */
const query = /^copyset (status|conflicts|object lost|\w+ ls|(site verify|unreplicated|catalog accept-loss)$)/;
const newDisk = /\b(NEW_)?PATH\b/;

/** Pastes a command that `status` prints, without reading when it applies. */
export async function pasteAdvice(world: World, random: Random): Promise<void> {
  const asked = await askSite({ nodes: shuffled(random, world.deployment.nodes) });
  const offers = (asked?.status.issues ?? []).flatMap((issue) =>
    permittedRemedies(world, issue).map((remedy) => ({ issue, remedy })),
  );
  // These words accept a loss, which the operator does only after the faults have ended.
  const offer = pickIfAny(
    random,
    offers.filter(({ remedy }) => !/--yes|--other-site-is-gone/.test(remedy.line)),
  );
  if (asked !== undefined && offer !== undefined) await applyRemedy(world, asked.node, offer.issue, offer.remedy);
}

/**
 * Leaves out the remedies that give up a site, the edge or data for good, and those with placeholders that the test
 * cannot fill in.
 */
export function permittedRemedies({ deployment, plan }: World, { code, commands }: Issue): Remedy[] {
  return commands.filter(({ line }) => {
    if (!line.startsWith('copyset ') || /edge rm paris|target rm nas|[ /](?!PATH|NEW_PATH|DATE)[A-Z_]{3,}\b/.test(line))
      return false;
    if (code === 'backup.restore_unfinished' && !line.startsWith('copyset backup restore')) return false;
    // The checks know only the objects that clients have written. A case of `unreplicated` covers the copy.
    if (line.includes('set-aside-')) return false;
    // More disks would hide a leak of space, and a forced command would excuse losses.
    if (plan.longMinutes !== undefined && (newDisk.test(line) || line.includes('--force'))) return false;
    if (query.test(line) && code !== 'replication.unverified') return false;
    const isForceKnown = /^copyset (fail|site take-over|bucket replicate \S+ --standby)/.test(line);
    return !line.includes('--force') || (deployment.plan.mayForce && isForceKnown);
  });
}

export async function applyRemedy(world: World, asked: Node, issue: Issue, remedy: Remedy): Promise<CommandResult> {
  const { deployment, timeline } = world;
  const isNamed = ({ name, site }: Node) => (remedy.node === undefined ? site === remedy.site : name === remedy.node);
  const node = deployment.nodes.find(isNamed) ?? asked;
  const line = newDisk.test(remedy.line)
    ? remedy.line.replace(newDisk, await addDisk(node.host))
    : remedy.line.replace(/\bDATE\b/, new Date(now()).toISOString().slice(0, 10));
  timeline.say(`${asked.name} reports ${issue.code}, and the operator follows its advice.`);
  timeline.log('commands', `${asked.name} says: ${issue.message}`);
  if (/^copyset volume replace \S+$/.test(line) && /[Pp]ut in a new disk/.test(issue.message))
    await putInDisk(node, line);
  // Under the load of the long run, a failback waits for scans that can take minutes.
  const result = await runLine(world, node, line, world.plan.longMinutes === undefined ? 60_000 : 300_000);
  timeline.count(`advice: ${issue.code}, ${/^copyset ([a-z-]+( [a-z-]+(?= |$))?)/.exec(line)?.[1]}`, result.code === 0);
  return result;
}

/** Deletes by hand what a moved target reports as left over, as the listed reason advises. */
export async function deleteLeftovers(world: World, node: Node, issues: readonly Issue[] = []): Promise<void> {
  if (!issues.some(({ code, about }) => code === 'target.uncopied' && about.target === 'nas')) return;
  const { out } = await node.paste('copyset target ls nas', 60_000);
  const lines = out.split('\n').filter((line) => line.includes('only the target has this object'));
  for (const line of lines) await rm(world.deployment.shared('target', JSON.parse(line).key), { force: true });
  if (lines.length > 0) await runLine(world, node, 'copyset target scan nas');
}

/** Exchanges the disk of the volume that the line names, unless another volume is on it. */
async function putInDisk(node: Node, line: string): Promise<void> {
  const { host } = node;
  const own = (await node.status())?.volumes.filter((volume) => (volume.node ?? node.name) === node.name) ?? [];
  for (const [disk, sizeMiB] of host.disks) {
    const [volume, ...others] = own.filter(({ path }) => path.startsWith(`${host.path(disk)}/`));
    const isNamed = volume?.isLost && [volume.name, volume.id].some((name) => line.endsWith(` ${name}`));
    if (isNamed && others.length === 0 && disk !== systemDisk) await host.installDisk(disk, sizeMiB);
  }
}
