/** Says which keys can be the names of files, and writes objects to HDFS. */
import { createHash } from 'node:crypto';
import { CopysetError } from '../../base/errors.ts';
import type { HdfsWriteOptions, WebHdfs } from '../webhdfs/webhdfs.ts';
import { type Content, verifiedContent } from './copy-version.ts';

/** Each pattern matches the names that a file or a directory cannot have. */
export const forbiddenNames = { local: /[\0\\]/, hdfs: /[\0\\:]|^\.snapshot$/ } as const;

const maxNameBytes = 255;

/** Whether the key is a relative path that stays below its directory, and that no other key also names. */
export function isFileName(key: string, forbidden: RegExp): boolean {
  const isName = (name: string) =>
    !['', '.', '..'].includes(name) && !forbidden.test(name) && Buffer.byteLength(name) <= maxNameBytes;
  return key.split('/').every(isName);
}

/** Writes a version to a file in HDFS, and reads the file back to compare it. */
export async function writeVerified(
  client: WebHdfs,
  path: string,
  content: Content,
  settings: HdfsWriteOptions = {},
): Promise<void> {
  let sent = '';
  const open = () =>
    verifiedContent(content, (md5) => {
      sent = md5;
    });
  await client.write(path, { bytes: content.version.bytes, open }, { ...settings, replace: true });
  const hash = createHash('md5');
  for await (const piece of client.read(path)) hash.update(piece);
  if (hash.digest('hex') === sent) return;
  throw new CopysetError(
    'request.digest_mismatch',
    `HDFS stored other content than ${content.source.urlOf(content.name)} has`,
  );
}
