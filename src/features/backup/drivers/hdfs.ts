/**
 * A repository in a directory of HDFS. A file is uploaded under another name, synced by the data nodes, and then
 * renamed. The client gives up a request after 24 attempts, and an attempt after 30 seconds without progress.
 */

import { type CallOptions, raceAbort } from '../../../base/async/abort.ts';
import { jobPatienceMs } from '../../../base/async/retry.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { CopysetError, isCopysetError } from '../../../base/errors.ts';
import { openHdfsLocation, parseHdfsLocation } from '../../../clients/webhdfs/location.ts';
import type { WebHdfs } from '../../../clients/webhdfs/webhdfs.ts';
import type { FileRange, GetOptions, ListedFile, RepositoryFiles } from '../repository-files.ts';
import { folderOf, joined, unfinished } from './file-systems.ts';
import { folderNames, namingErrors } from './remote.ts';

/** The first `put` creates the directory. webhdfs/location.ts describes the URL. */
export async function openHdfsFiles(url: string): Promise<RepositoryFiles> {
  if (/^hdfs:\/\/[^/?]*@/.test(url))
    throw new CopysetError('request.invalid', 'Write only the name nodes after hdfs://, and add ?user=NAME');
  const location = parseHdfsLocation(url);
  const { nameNodes, replication, blockBytes } = location;
  const root = `/${folderNames(location.path).join('/')}`;
  if (root === '/')
    throw new CopysetError('request.invalid', 'A backup repository in HDFS must be a directory below /');
  const client = await openHdfsLocation(location, { patienceMs: jobPatienceMs });
  const temporaryDirectory = `${root}/${unfinished}`;
  let cleaned: Promise<void> | undefined;
  /** Removes what a crash has left. If another process is writing at this moment, its `put` fails and harms nothing. */
  const removeUnfinished = () =>
    client.delete(temporaryDirectory, { recursive: true }).catch((error: unknown) => {
      cleaned = undefined;
      throw error;
    });
  return namingErrors({
    url: `hdfs://${nameNodes.toSorted().join()}${root}`,
    async put(name, pieces, options) {
      cleaned ??= removeUnfinished();
      await raceAbort(cleaned, options.signal);
      await client.makeDirectory(`${root}/${folderOf(name)}`, options);
      const settings = { replace: true, replication, blockBytes, temporaryDirectory };
      await client.write(`${root}/${name}`, joined(pieces), { ...options, ...settings });
    },
    get: (name, range, options) => read(client, `${root}/${name}`, range, options),
    list: (folder, options) => list(client, `${root}/${folder}`, options),
    delete: (name, options) => client.delete(`${root}/${name}`, options),
    close: async () => client.close(),
  });
}

async function* list(client: WebHdfs, path: string, options: CallOptions): AsyncGenerator<ListedFile> {
  const subfolders: string[] = [];
  let hasBegun = false;
  try {
    for await (const page of client.list(path, options)) {
      hasBegun = true;
      for (const { name, bytes, isDirectory } of page) {
        if (isDirectory) subfolders.push(name);
        else yield { name, bytes };
      }
    }
  } catch (error) {
    if (hasBegun || !isCopysetError(error, 'not_found')) throw error;
  }
  for (const subfolder of subfolders)
    for await (const { name, bytes } of list(client, `${path}/${subfolder}`, options))
      yield { name: `${subfolder}/${name}`, bytes };
}

/** HDFS rejects a range that begins after the end of the file, so the size is needed first. */
async function read(client: WebHdfs, path: string, range: FileRange | undefined, options: GetOptions) {
  const file = await client.stat(path, options);
  if (file === undefined) return undefined;
  const [from, to] = [range?.from ?? 0, Math.min(file.bytes, range?.to ?? file.bytes)];
  if (from >= to) return emptyBytes;
  try {
    return await client.readBytes(path, { from, to }, options);
  } catch (error) {
    if (isCopysetError(error, 'not_found')) return undefined;
    throw error;
  }
}
