/** A site shows the token of an edge only once, so `copyset dev --edges` keeps it in a file for later starts. */
import { join } from 'node:path';
import { fromUtf8, utf8 } from '../../base/bytes.ts';
import { devFleetFolder } from '../../contracts/admin/dev-site.ts';
import type { NewEdge } from '../../contracts/admin/edge-service.ts';
import { openOsDisk } from '../disk/os/os-disk.ts';
import { readWholeFile, replaceFile } from '../disk/whole-file.ts';
import { makeDirectory } from './directory/make-directory.ts';

const grantPath = `${devFleetFolder}/grant.json`;

export async function saveDevGrant(siteDirectory: string, grant: NewEdge): Promise<void> {
  await makeDirectory(join(siteDirectory, devFleetFolder));
  await replaceFile(openOsDisk(siteDirectory), grantPath, utf8(JSON.stringify(grant)));
}

/** Returns undefined if none was saved. */
export async function readDevGrant(siteDirectory: string): Promise<NewEdge | undefined> {
  const bytes = await readWholeFile(openOsDisk(siteDirectory), grantPath);
  return bytes && (JSON.parse(fromUtf8(bytes) ?? '') as NewEdge);
}
