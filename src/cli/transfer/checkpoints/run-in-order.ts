/** Runs the transfers of `cp -r` and `sync` in the order of base/checkpoints/copy-order.ts. */
import { lstat, unlink } from 'node:fs/promises';
import { dirname } from 'node:path';
import type { CheckpointLayout } from '../../../base/checkpoints/contract.ts';
import { type CopyPosition, type CopyResult, copyInOrder } from '../../../base/checkpoints/copy-order.ts';
import { fileRoles } from '../../../base/checkpoints/file-roles.ts';
import { parsePattern } from '../../../base/checkpoints/pattern.ts';
import { memoize } from '../../../base/memoize.ts';
import type { S3Client } from '../../../clients/s3/client.ts';
import type { Transfer } from '../../../clients/transfer/transfer.ts';
import { type Location, prefixBelow } from '../../s3-location.ts';
import type { NameFilter } from '../name-filter.ts';
import { syncDirectory } from '../target-directory.ts';
import type { TransferProgress } from '../transfer-progress.ts';
import { BucketTarget, directoryTarget } from './copy-target.ts';
import { type CopySource, SourceChecks, warningsAbout } from './source-checks.ts';

export type TransferResult = 'written' | 'unchanged' | 'failed';

type OrderedTransfers = {
  readonly source: CopySource;
  readonly to: Location;
  /** Undefined if neither end is a bucket. */
  readonly client: S3Client | undefined;
  readonly filter: NameFilter;
  readonly parallel: number;
  readonly force: boolean;
  readonly progress: TransferProgress;
  readonly run: (transfer: Transfer, position: CopyPosition) => Promise<TransferResult>;
};

export async function runInOrder(transfers: AsyncIterable<Transfer> | Iterable<Transfer>, how: OrderedTransfers) {
  const { source, to, client, progress } = how;
  const { prefix, layouts } = await namingOf(how);
  const roleOf = fileRoles(layouts);
  const target = to.kind === 'remote' && client ? new BucketTarget(client, to, roleOf) : directoryTarget;
  const doubts = to.kind === 'remote' ? await source.doubts?.() : undefined;
  if (to.kind === 'local') for (const text of await warningsAbout(source)) progress.note(text);
  // A download may exclude shards, because no rule judges a directory, and the source stays whole.
  const force = how.force || to.kind === 'local';
  // A bucket keeps its old last file, because dates show a change there. Without that file, a job may start anew.
  const replacesFile = async (transfer: Transfer) =>
    to.kind === 'local' && (await lstat(transfer.to).catch(() => undefined))?.isDirectory() === false;
  const checks = new SourceChecks({ ...how, force, prefix, roleOf, doubts });
  // The check of a download reserves its file, so it must run only once.
  const check = memoize(async (transfer: Transfer) => await transfer.check?.());
  const copy = async (transfer: Transfer, position: CopyPosition): Promise<CopyResult> => {
    const { name = '' } = transfer;
    let keptAtMs = 0;
    let isSame = false;
    const isUnchanged = async () => {
      isSame = (await transfer.isUnchanged?.()) ?? false;
      if (!isSame || position.checkpoint === undefined) return isSame;
      const dateMs = await target.dateOf(transfer, position);
      keptAtMs = dateMs ?? 0;
      return dateMs === undefined || !position.mustRewrite(dateMs);
    };
    const run = async () => {
      await checks.beforeWrite(name, position);
      const replacesShard = !position.isLastFile && position.hasLastFile && (await replacesFile(transfer));
      // The directory keeps its old checkpoint whole if the source cannot even begin to send the shard.
      if (replacesShard && transfer.bytes > 0) await source.read?.(name, { range: { from: 0, to: 1 } });
      if (replacesShard || position.isLastFile) await position.beforeWrite();
      const renewed = isSame ? await target.renew(transfer) : undefined;
      if (renewed !== undefined) progress.advance(renewed.bytes);
      const outcome = renewed ?? (await transfer.run());
      target.noteWrite(position);
      return outcome;
    };
    const result = await how.run({ ...transfer, check: () => check(transfer), isUnchanged, run }, position);
    return result === 'unchanged' ? { keptAtMs } : result;
  };
  await copyInOrder(transfers, {
    layouts,
    atOnce: how.parallel,
    describe: ({ name = '', bytes, modifiedAtMs }) => {
      checks.noteListed({ name, bytes, modifiedAtMs });
      return { key: prefix + name, modifiedAtMs };
    },
    copy,
    remove: async (lastFile) => {
      if (!(await replacesFile(lastFile))) return;
      // If the source is unreadable, the target has the only copy.
      await check(lastFile);
      await source.read?.(lastFile.name ?? '');
      await unlink(lastFile.to);
      await syncDirectory(dirname(lastFile.to));
    },
    onDoubt: to.kind === 'remote' ? (text) => progress.note(text) : undefined,
  });
  for await (const text of target.conflicts()) progress.note(text);
}

/** The rules of the target decide. If it has none, those of the source show what the checkpoints look like. */
async function namingOf({ source, to, client }: OrderedTransfers) {
  if (to.kind === 'local') return source;
  const prefix = prefixBelow(to.key);
  const layouts = (await client?.checkpointLayouts(to.bucket, prefix)) ?? [];
  if (layouts.length > 0) return { prefix, layouts };
  const deeper = prefix.split('/').length - source.prefix.split('/').length;
  return { prefix, layouts: source.layouts.flatMap((layout) => deepened(layout, deeper)) };
}

function deepened({ pattern, lastFile }: CheckpointLayout, by: number): CheckpointLayout[] {
  const depth = parsePattern(pattern).folders.length;
  const name = pattern.split('/').slice(depth).join('/');
  return depth + by < 0 ? [] : [{ pattern: '*/'.repeat(depth + by) + name, lastFile }];
}
