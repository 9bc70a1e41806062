/** Turns the values of a server's options into `ServerOptions`. */
import { resolve } from 'node:path';
import { CopysetError } from '../base/errors.ts';
import { readBackupKey, rootKeyOf } from '../contracts/options/secret-files.ts';
import { checkBucketName, refuseReservedName } from '../contracts/s3/names.ts';
import { absoluteLocation } from '../contracts/storage/volume-location.ts';
import { checkKeySettings } from '../store/runtime/key-sources.ts';
import { checkAllowedDirectories } from './allowed-directories.ts';
import { managedOptions } from './managed-options.ts';
import { filesAmong, type InheritedValues, inheritedNames } from './options/site-settings.ts';
import type { ServerValues } from './options/table.ts';
import { serverTable } from './options/table.ts';
import type { ServerOptions } from './running-server.ts';
import { ownClusterOf, signOnOf } from './sign-on-options.ts';

export async function serverOptions(options: ServerValues): Promise<ServerOptions> {
  const { dir, replicas, rootAccessKeyId: _, rootSecretKey: __, rootSecretKeyFile: ___, ...others } = options;
  const { tlsCert: ____, tlsKey: _____, tlsClientCa: ______, backupUrl, backupKeyFile, ...more } = others;
  const { adminTlsCert, adminTlsKey, siteKey: _siteKey, firstRootSecretKey: _firstSecret, ...rest } = more;
  await checkKeySettings(options);
  await checkAllowedDirectories(options);
  for (const bucket of options.buckets) {
    checkBucketName(bucket);
    refuseReservedName(bucket);
  }
  const managed = managedOptions(options);
  const signed = managed.siteTls && { tlsCert: managed.siteTls.path, tlsKey: managed.siteTls.path };
  const tls = tlsOf({ ...options, ...signed });
  const isOnlyForAdmin = options.tls === 'site-admin';
  const siteSettings = inheritedValuesOf(options);
  const read = {
    rootKey: await rootKeyOf(options),
    tls: isOnlyForAdmin ? undefined : tls,
    siteSettings,
    siteFiles: filesAmong(siteSettings),
    signOn: await signOnOf(options),
    kubernetes: await ownClusterOf(options),
    adminTls: adminTlsOf(adminTlsCert, adminTlsKey, options.tlsClientCa) ?? (isOnlyForAdmin ? tls : undefined),
    ...(await backupsOf(backupUrl, backupKeyFile)),
  };
  return { directory: resolve(dir), copies: replicas, ...rest, ...read, ...managed };
}

function inheritedValuesOf(options: ServerValues): InheritedValues {
  const entries = inheritedNames.map((name) => {
    const value = options[name];
    const isPath = typeof value === 'string' && (serverTable[name].scope === 'file' || name === 'backupUrl');
    return [name, isPath ? absoluteLocation(value) : value];
  });
  return Object.fromEntries(entries);
}

/** A server never creates the key itself, because it would be lost together with the store. */
async function backupsOf(url: string | undefined, keyFile: string | undefined) {
  if (keyFile !== undefined)
    return {
      backupUrl: url && absoluteLocation(url),
      backupKeyFile: resolve(keyFile),
      backupSecret: await readBackupKey(keyFile),
    };
  if (url === undefined) return {};
  const advice = 'Make one with `copyset backup create-key FILE`, and keep a copy away from this machine';
  throw new CopysetError('request.invalid', `backup-url also needs backup-key-file. ${advice}`);
}

export function tlsOf({
  tlsCert: cert,
  tlsKey: key,
  tlsClientCa: clientCa,
}: Partial<Pick<ServerValues, 'tlsCert' | 'tlsKey' | 'tlsClientCa'>>): ServerOptions['tls'] {
  if (cert !== undefined && key !== undefined) return { cert, key, clientCa };
  if (cert === undefined && key === undefined && clientCa === undefined) return undefined;
  throw new CopysetError('request.invalid', 'TLS needs both tls-cert and tls-key');
}

function adminTlsOf(cert: string | undefined, key: string | undefined, clientCa: string | undefined) {
  if (cert !== undefined && key !== undefined) return { cert, key, clientCa };
  if (cert === undefined && key === undefined) return undefined;
  throw new CopysetError('request.invalid', 'TLS for the admin API needs both admin-tls-cert and admin-tls-key');
}
