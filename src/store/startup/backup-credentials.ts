/**
 * Keeps the credentials of the backups from being used at another server. An administrator chooses the URLs of volumes,
 * targets and restores, and those name a file on the node. A server of that person's could pass the signed requests on
 * to the repository with changes, so a stolen root key would be enough to destroy the backups.
 */
import { CopysetError, throwIfBug } from '../../base/errors.ts';
import { parseS3Url, readProfile } from '../../clients/s3/location.ts';
import { isHdfsLocation, parseHdfsLocation, readToken } from '../../clients/webhdfs/location.ts';

/** `server` has everything that decides who receives the requests. */
type Access = { readonly server: string; readonly secret: string };

/** Rejects with `access.denied` if `url` has the same credentials as `backupUrl`, but another server. */
export async function refuseBackupCredentials(url: string, backupUrl: string | undefined): Promise<void> {
  if (backupUrl === undefined || url === backupUrl) return;
  // Whoever opens the URL reports a file that cannot be read.
  const [given, own] = await Promise.all([url, backupUrl].map((each) => accessOf(each).catch(throwIfBug)));
  if (given === undefined || given.secret !== own?.secret || given.server === own.server) return;
  throw new CopysetError('access.denied', 'This URL has the credentials of the backups, but another server', {
    details: { hint: 'give that server credentials of its own, or write it exactly as in backup-url' },
  });
}

async function accessOf(url: string): Promise<Access | undefined> {
  if (isHdfsLocation(url)) {
    const { nameNodes, tls, authoritiesFile, tokenFile } = parseHdfsLocation(url);
    const server = [...nameNodes.toSorted(), tls, authoritiesFile].join();
    return tokenFile === undefined ? undefined : { server, secret: await readToken(tokenFile) };
  }
  if (!url.startsWith('s3://')) return undefined;
  const { endpoint, credentials, ca } = Object.fromEntries(parseS3Url(url).searchParams);
  if (credentials === undefined) return undefined;
  const { accessKeyId, secretAccessKey } = (await readProfile(credentials)).credentials;
  return { server: `${endpoint} ${ca}`, secret: `${accessKeyId} ${secretAccessKey}` };
}
