/** Shows what lifecycle rules would delete or move, and prints their lines in `status`. */

import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import {
  type Column,
  printBytes,
  printCount,
  printDuration,
  printLine,
  printTable,
} from '../../../clients/terminal/print.ts';
import {
  type LifecycleEffect,
  type LifecycleStatus,
  maxLifecycleStatuses,
} from '../../../contracts/admin/lifecycle-service.ts';
import type { XmlFields } from '../../../contracts/s3/write-xml.ts';
import { writeXml } from '../../../contracts/s3/write-xml.ts';
import { parseBucket } from '../../common/s3-location.ts';
import { defineCommand } from '../options/table.ts';

/** On a terminal, this many objects are listed unless `--details` is given. */
const maxListed = 20;

type Total = Pick<LifecycleEffect, 'ruleId' | 'kind' | 'action'> & { count: number; bytes: number };

export const lifecycleExplain = defineCommand({
  name: 'lifecycle explain',
  text: 'show what lifecycle rules would delete or move, without changing anything; --details lists every object',
  arguments: [
    { name: 'bucket', text: 's3://BUCKET' },
    { name: 'file', text: "rules in the JSON of the AWS CLI, or in XML; by default the bucket's own", optional: true },
  ],
  options: ['withinMs', 'details', 'dir', 'json'],
  run: async ({ args: [bucket = '', file], options: { withinMs, details, dir } }, { connect, output }) => {
    const configuration = file === undefined ? undefined : await readRules(file);
    const totals = new Map<string, Total>();
    let [found, scanned] = [0, 0];
    for await (const item of connect(dir).explainLifecycle({ bucket: parseBucket(bucket), configuration, withinMs })) {
      if (item.kind === 'progress') {
        scanned = item.scannedVersions;
        output.progress(`${counted(scanned, 'version')} checked`);
        continue;
      }
      addTo(totals, item);
      if (++found > maxListed && !details && !output.lines) continue;
      output.progress('');
      output.value(item, () => describe(item));
    }
    output.progress('');
    if (output.lines) return exitCodes.ok;
    const more = found > maxListed && !details ? `and ${printCount(found - maxListed)} more\n` : '';
    if (found > 0) output.value(undefined, () => `${more}\n${printTable(totalColumns, [...totals.values()])}\n`);
    const when = withinMs === undefined ? 'now; `--within 30d` looks ahead' : `within ${printDuration(withinMs)}`;
    const result = found === 0 ? `Nothing is due ${when}` : 'Nothing was changed';
    output.note(`${counted(scanned, 'version')} checked. ${result}.`);
    return exitCodes.ok;
  },
});

function addTo(totals: Map<string, Total>, { ruleId, kind, action, bytes }: LifecycleEffect): void {
  const name = `${kind} ${action} ${ruleId}`;
  const total = totals.get(name) ?? { ruleId, kind, action, count: 0, bytes: 0 };
  totals.set(name, { ...total, count: total.count + 1, bytes: total.bytes + bytes });
}

function describe({ action, key, versionId, kind, bytes, dueAtMs }: LifecycleEffect): string {
  const version = versionId === undefined || kind === 'current' ? '' : ` (version ${versionId})`;
  const day = new Date(dueAtMs).toISOString().slice(0, 10);
  return `${day}  ${action.padEnd(6)}  ${printBytes(bytes).padStart(8)}  ${printLine(key)}${version}\n`;
}

const subjects = { current: 'objects', noncurrent: 'old versions', marker: 'delete markers', upload: 'uploads' };
const verbs = {
  delete: 'deletes',
  hide: 'adds delete markers to',
  abort: 'aborts',
  keep: 'skips locked or committed',
  move: 'moves',
};

const totalColumns: readonly Column<Total>[] = [
  { head: 'RULE', cell: ({ ruleId }) => ruleId },
  {
    head: 'EFFECT',
    cell: ({ action, kind }) =>
      `${verbs[action]} ${subjects[kind]}${action === 'move' ? ' to the cold placement' : ''}`,
  },
  { head: 'COUNT', cell: ({ count }) => printCount(count), right: true },
  { head: 'SIZE', cell: ({ bytes }) => printBytes(bytes), right: true },
];

/** The lists of the AWS CLI's JSON, and the XML elements that they repeat. */
const listElements = new Map(
  ['Rule', 'Tag', 'Transition', 'NoncurrentVersionTransition'].map((name) => [`${name}s`, name]),
);

/** Returns the rules as XML, which is what the AWS CLI would send. */
async function readRules(file: string): Promise<string> {
  const text = (await readTextFile(file, { isStrict: true })).trim();
  if (text.startsWith('<')) return text;
  try {
    const { TransitionDefaultMinimumObjectSize: _, ...rules } = JSON.parse(text, withElementNames) as XmlFields;
    return writeXml('LifecycleConfiguration', rules);
  } catch (cause) {
    throw new CopysetError('request.invalid', `Cannot read the rules: ${(cause as Error).message}`, { cause });
  }
}

function withElementNames(_: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value;
  return Object.fromEntries(Object.entries(value).map(([name, each]) => [listElements.get(name) ?? name, each]));
}

/** Returns a line for each bucket whose rules have done something. With `showsDetails`, all buckets have one. */
export function describeLifecycle(buckets: readonly LifecycleStatus[], showsDetails: boolean, nowMs: number): string[] {
  const lines = buckets.filter(({ state }) => state !== 'unknown').map((status) => describePass(status, nowMs));
  const shown = lines.filter(({ isIdle }) => showsDetails || !isIdle).map(({ text }) => text);
  const idle = lines.length - shown.length;
  if (idle > 0) shown.push(`${counted(idle, 'bucket')} with nothing due in the last pass`);
  if (lines.length < buckets.length) shown.push('The passes of some buckets are still being read. Ask again shortly');
  if (buckets.length === maxLifecycleStatuses)
    shown.push(`At most ${buckets.length} buckets are shown, beginning with those that are behind`);
  return shown;
}

function describePass(status: LifecycleStatus, nowMs: number) {
  const {
    bucket,
    state,
    upToDateAtMs = nowMs,
    expiredVersions,
    abortedUploads,
    protectedVersions,
    coldVersions,
  } = status;
  if (state === 'waiting') return { isIdle: false, text: `${bucket}: waiting for the first pass` };
  const counts = [
    `${counted(status.scannedVersions, 'version')} checked`,
    `${printCount(expiredVersions)} expired (${printBytes(status.deletedBytes)} deleted)`,
    ...(coldVersions > 0
      ? [`${printCount(coldVersions)} sent to the cold placement (${printBytes(status.coldBytes)})`]
      : []),
    ...(protectedVersions === 0 ? [] : [`${printCount(protectedVersions)} kept by object lock or a commit`]),
    ...(abortedUploads === 0 ? [] : [`${counted(abortedUploads, 'upload')} aborted`]),
  ];
  const when = state === 'running' ? 'a pass is running' : `last pass ${printDuration(nowMs - upToDateAtMs)} ago`;
  const isIdle = state === 'done' && expiredVersions + abortedUploads + protectedVersions + coldVersions === 0;
  return { isIdle, text: `${bucket}: ${when}, ${counts.join(', ')}` };
}
