/** Runs the transfers of `cp -r`, `mv -r` and `sync` so that last files, such as `_SUCCESS`, come last. */
import { lstat, rm } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { type CopyResult, copyInOrder } from '../../base/last-files/copy-order.ts';
import { lastFilesAround } from '../../base/last-files/names.ts';
import type { Transfer } from '../../clients/transfer/transfer.ts';
import type { Location } from '../s3-location.ts';
import { syncDirectory } from './target-directory.ts';

type OrderedTransfers = {
  readonly to: Location;
  readonly parallel: number;
  /** Whether a download includes the file with this name. Rejects if the source has it, but cannot begin to send it. */
  readonly canDownload: (name: string) => Promise<boolean> | boolean;
  readonly run: (transfer: Transfer) => Promise<CopyResult>;
};

export function runInOrder(transfers: AsyncIterable<Transfer> | Iterable<Transfer>, how: OrderedTransfers) {
  return copyInOrder(transfers, {
    atOnce: how.parallel,
    keyOf: ({ name = '' }) => name,
    copy: (transfer, heldBack) => {
      const run = async () => {
        if (heldBack !== undefined) throw heldBack;
        // A bucket keeps its old last file, because a new upload would lack the tags and the ACL of that object.
        if (how.to.kind === 'local' && (await isFile(transfer.to))) await removeLastFiles(how.to.path, transfer, how);
        return await transfer.run();
      };
      return how.run({ ...transfer, run });
    },
  });
}

/** Removes the last files that vouch for a file which is about to be replaced. Their own downloads follow later. */
async function removeLastFiles(root: string, { name = '' }: Transfer, { canDownload }: OrderedTransfers) {
  for (const last of lastFilesAround(name)) {
    const path = join(root, last);
    // If the source cannot send both files, the directory may have the only whole copy of the folder.
    if (!(await isFile(path)) || !(await canDownload(last))) continue;
    await canDownload(name);
    await rm(path, { force: true });
    await syncDirectory(dirname(path));
  }
}

async function isFile(path: string): Promise<boolean> {
  return (await lstat(path).catch(() => undefined))?.isDirectory() === false;
}
