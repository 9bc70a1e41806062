/** Decides which volumes a coded class uses, and whether they can hold its code safely. */

import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import {
  codeFits,
  codeOfClass,
  type ErasureCode,
  fragmentCount,
  printCode,
  suggestCode,
} from '../../../contracts/storage/erasure-code.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import { kindOf, type VolumeEntry } from '../../catalog/records/volume-entry.ts';
import { type ClassLayout, printClass } from '../../layout/layout.ts';

export type CodedClass = {
  readonly code: ErasureCode;
  /** The kind of disks that store the fragments. By default, all disks do. */
  readonly kind?: string | undefined;
};

/** Storage engines never get fragments, and unlike a placement rule, a code does not fall back to other kinds. */
export function takesFragments(entry: VolumeEntry, kind: string | undefined): boolean {
  const isOfKind = kind === undefined || kindOf(entry) === kind;
  return entry.state === 'active' && entry.weight > 0 && !isUrl(entry.path) && isOfKind;
}

/**
 * Counts the usable disks of each node. A node without any is listed too, because the store is then not one machine.
 */
export function disksPerNode(volumes: readonly VolumeEntry[], kind: string | undefined): number[] {
  const disks = volumes.filter(({ path, state }) => !isUrl(path) && state !== 'retired');
  return [...Map.groupBy(disks, ({ domain }) => domain.slice(0, -1).join('/')).values()].map(
    (ofNode) => new Set(ofNode.filter((entry) => takesFragments(entry, kind)).map(({ domain }) => domain.at(-1))).size,
  );
}

/** Throws `precondition_failed` unless the volumes can hold the code safely. The message names a code that fits. */
export function requireFit(volumes: readonly VolumeEntry[], { code, kind }: CodedClass): void {
  const nodes = disksPerNode(volumes, kind);
  if (codeFits(code, nodes)) return;
  const ofKind = kind === undefined ? '' : ` of the kind ${kind}`;
  const total = nodes.reduce((sum, disks) => sum + disks, 0);
  const needs = `The code ${printCode(code)} needs ${fragmentCount(code)} disks${ofKind}`;
  const problem =
    nodes.length <= 1
      ? `${needs}, but this store has ${total}.`
      : `${needs}, and uses at most ${code.parity - 1} on each node, so that data survives the loss of a node and ` +
        `one more disk. This site has ${counted(total, 'disk')}${ofKind} on ` +
        `${counted(nodes.filter((disks) => disks > 0).length, 'node')}.`;
  const sharing = volumes.some(({ givenDisk }) => givenDisk !== undefined) ? ' Volumes on one disk count once.' : '';
  const fitting = suggestCode(nodes);
  const advice =
    fitting === undefined
      ? `No code fits. Use copies, or add ${nodes.length === 2 ? 'a node' : 'disks'}.`
      : `Use --erasure ${printCode(fitting)}, which fits.`;
  throw new CopysetError('precondition_failed', `${problem}${sharing} ${advice}`);
}

/** The most fragments of a block that the planner puts on one of these nodes. It is infinite if disks are missing. */
export function mostOnOneNode(code: ErasureCode, nodes: readonly number[]): number {
  const needed = fragmentCount(code);
  for (let most = 1; most <= needed; most++)
    if (nodes.reduce((slots, disks) => slots + Math.min(disks, most), 0) >= needed) return most;
  return Number.POSITIVE_INFINITY;
}

export type Shrinking = {
  readonly before: readonly VolumeEntry[];
  readonly after: readonly VolumeEntry[];
  /**
   * How many fragments of a block a node may end up with, if that is more than before. An operator may go as far as a
   * block survives. For volumes that have failed, any number will do, because a crowded fragment is better than none.
   */
  readonly crowding: 'none' | 'survivable' | 'any';
};

/** Returns why a coded class among `layouts` cannot do with the volumes of `after`, as the end of a sentence. */
export function whyCodesDoNotFit(
  layouts: readonly ClassLayout[],
  { before, after, crowding }: Shrinking,
): string | undefined {
  const total = (nodes: readonly number[]) => nodes.reduce((sum, disks) => sum + disks, 0);
  for (const layout of layouts) {
    const code = codeOfClass(layout.classId);
    const [had, left] = [disksPerNode(before, layout.coded?.kind), disksPerNode(after, layout.coded?.kind)];
    if (code === undefined || total(left) >= total(had)) continue;
    if (total(left) < fragmentCount(code))
      return `${counted(total(left), 'disk is', 'disks are')} too few for the code ${printClass(layout)}`;
    const most = mostOnOneNode(code, left);
    const allowed = { none: 0, survivable: code.parity, any: most }[crowding];
    if (most > Math.max(allowed, mostOnOneNode(code, had)))
      return `one node would have ${most} fragments of a block with the code ${printClass(layout)}`;
  }
  return undefined;
}
