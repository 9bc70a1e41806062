/**
 * Runs the transfers of `cp -r`, `mv -r` and `sync` so that last files, such as `_SUCCESS`, come last. An old last file
 * leaves the target before a file of its folder is replaced, so a failure leaves no mixture that looks complete.
 */
import { lstat, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { BoundedMap } from '../../../base/collections/bounded-map.ts';
import { once } from '../../../base/collections/memoize.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import type { S3Client, S3Path } from '../../../clients/s3/client.ts';
import { isDenied, unlessDenied } from '../../../clients/transfer/denied.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import { type Protection, shareOf, type Transfer } from '../../../clients/transfer/transfer.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import {
  type CopyResult,
  copyInOrder,
  lastFileInTheWay,
} from '../../../contracts/checkpoints/last-files/copy-order.ts';
import { lastFilesAround } from '../../../contracts/checkpoints/last-files/names.ts';
import { type Location, prefixBelow, printS3Location } from '../../common/s3-location.ts';
import { fileAtStake, objectAtStake } from './delete-extra.ts';
import { syncDirectory } from './directories.ts';
import type { NameFilter } from './name-filter.ts';

type OrderedTransfers = {
  readonly to: Location;
  /** Only a target in a bucket needs a client. */
  readonly client?: S3Client | undefined;
  readonly parallel: number;
  readonly usesBatches?: boolean;
  /** A last file that it excludes stays as it is. */
  readonly filter: NameFilter;
  /** Whether the source has the file with this name. Rejects if it has, but cannot begin to send it. */
  readonly canSend: (name: string) => Promise<boolean> | boolean;
  /** Whether the command will delete this last file, which the source lacks. */
  readonly mayDelete?: (atStake: unknown) => boolean;
  readonly onDeleted?: (path: string) => void;
  readonly run: (transfer: Transfer) => Promise<CopyResult>;
};

/** A file of the target. Only the first call of `remove` has an effect. */
type OldFile = { readonly path: string; readonly atStake: unknown; readonly remove: () => Promise<Protection> };

/** A last file matters only while its folder is being copied, and few folders are copied at once. */
const maxRemembered = 10_000;

export function runInOrder(transfers: AsyncIterable<Transfer> | Iterable<Transfer>, how: OrderedTransfers) {
  const found = new BoundedMap<string, Promise<OldFile | undefined>>(maxRemembered);
  const removed = new Map<string, Protection>();

  async function removeLastFiles({ name = '', isSame }: Transfer): Promise<void> {
    for (const last of lastFilesAround(name).filter((each) => !removed.has(each) && how.filter.includes(each))) {
      const old = await found.getOrInsertComputed(last, () => findOld(last, how));
      if (old === undefined) continue;
      // If the source cannot send both files, the target may have the only whole copy of the folder.
      const returns = await how.canSend(last);
      if (!returns && !how.mayDelete?.(old.atStake)) {
        // An interrupted move has deleted the last file of its source first, and now writes the same bytes again.
        if (await isSame?.()) continue;
        throw sourceIsIncomplete(old.path);
      }
      await how.canSend(name);
      const protection = await old.remove();
      if (!returns && !removed.has(last)) how.onDeleted?.(old.path);
      removed.set(last, protection);
    }
  }

  return copyInOrder(transfers, {
    atOnce: how.parallel,
    shareOf: how.usesBatches ? ({ bytes }) => shareOf(bytes, how.parallel) : undefined,
    keyOf: ({ name = '' }) => name,
    copy: (transfer, heldBack) => {
      const { name = '', replaces = async () => (await findOld(name, how)) !== undefined } = transfer;
      const run = async () => {
        if (heldBack !== undefined) throw heldBack;
        if (await replaces()) await removeLastFiles(transfer);
        return await transfer.run(removed.get(name));
      };
      return how.run({ ...transfer, run });
    },
  });
}

export function sourceIsIncomplete(lastFile: string): CopysetError {
  const problem = `not replaced, because ${lastFile} marks its folder as complete, and the source has no such file`;
  return new CopysetError('conflict', `${problem}; wait until the source is complete, or delete or exclude that file`);
}

async function findOld(name: string, { to, client }: OrderedTransfers): Promise<OldFile | undefined> {
  if (to.kind === 'local') return await findFile(join(to.path, name));
  return client && (await findObject(client, { bucket: to.bucket, key: prefixBelow(to.key) + name }, name));
}

async function findFile(path: string): Promise<OldFile | undefined> {
  if ((await lstat(path).catch(() => undefined))?.isDirectory() !== false) return undefined;
  const remove = async () => {
    await rm(path, { force: true });
    await syncDirectory(dirname(path));
    return {};
  };
  return { path, atStake: await fileAtStake(path), remove: once(remove) };
}

async function findObject(client: S3Client, object: S3Path, name: string): Promise<OldFile | undefined> {
  const info = await client.head(object).catch(unlessMissingOrDenied);
  if (info === undefined) return undefined;
  const [path, { etag, encryption, kmsKeyId, tagCount }] = [printS3Location(object), info];
  const remove = async () => {
    const tags = tagCount === 0 ? undefined : await client.getTags(object).catch(unlessDenied);
    await client.delete(object, { ifMatch: etag }).catch((cause: unknown) => {
      // The retry after a lost response finds nothing to delete.
      if (isCopysetError(cause, 'not_found')) return;
      throw isDenied(cause) ? lastFileInTheWay(path, cause) : cause;
    });
    return { encryption, kmsKeyId, ...(tags && { tags }) };
  };
  const listed = await firstObject(client, object).catch(unlessDenied);
  return { path, atStake: listed && objectAtStake(name, listed), remove: once(remove) };
}
