/** Opens the sources of the keys that encrypt objects: the key ring and the key service. */
import { existsSync } from 'node:fs';
import { realpath } from 'node:fs/promises';
import { sep } from 'node:path';
import { systemClock } from '../../base/clock.ts';
import { KeyRing } from '../../base/encryption/key-ring.ts';
import { Transit } from '../../base/encryption/transit.ts';
import { CopysetError } from '../../base/errors.ts';
import { readTextFile } from '../../base/text/text-file.ts';
import { readUsedKeys } from '../catalog/used-keys.ts';
import type { KeySources } from '../object/context.ts';
import { createMasterKeys, defaultMasterKeyFile, readMasterKeys } from '../startup/master-key-file.ts';
import type { OpenStore } from '../startup/prepare-store.ts';

export type KeySettings = {
  /** By default, the file in the data directory is used if there is one. */
  readonly masterKeyFile?: string | undefined;
  /** Whether to create that default file. It is never created for a store that has used another master key. */
  readonly createsMasterKey?: boolean | undefined;
  readonly kmsUrl?: string | undefined;
  readonly kmsTokenFile?: string | undefined;
};

type Opened = Pick<OpenStore, 'catalog' | 'directory'>;
type Settings = KeySettings & { readonly directory: string };

/** Does not call the key service, so that a store starts while that service is down. */
export async function connectKeys(opened: Opened, settings: Settings): Promise<KeySources> {
  return { ring: await openRing(opened, settings), service: openService(settings) };
}

/** For a command that has no store. Resolves with undefined if the settings name no source of keys. */
export async function openNamedKeys(settings: KeySettings): Promise<KeySources | undefined> {
  await checkKeySettings(settings);
  const { masterKeyFile: path } = settings;
  const ring = path === undefined ? undefined : new KeyRing(() => readMasterKeys(path), systemClock);
  const service = openService(settings);
  return (ring ?? service) && { ring, service };
}

function openService({ kmsUrl: url, kmsTokenFile = '' }: KeySettings): Transit | undefined {
  return url ? new Transit({ url, readToken: () => readToken(kmsTokenFile), clock: systemClock }) : undefined;
}

async function openRing({ catalog, directory }: Opened, settings: Settings): Promise<KeyRing | undefined> {
  const path = settings.masterKeyFile ?? defaultMasterKeyFile(settings.directory);
  if (settings.masterKeyFile === undefined && !existsSync(path)) {
    if (!settings.createsMasterKey || (await readUsedKeys(catalog.kv)).length > 0) return undefined;
    await createMasterKeys(path);
  }
  const ring = new KeyRing(() => readMasterKeys(path), systemClock);
  await readMasterKeys(path);
  const real = await realpath(path);
  for (const volume of directory.local) {
    if (!real.startsWith((await realpath(volume.path).catch(() => volume.path)) + sep)) continue;
    const problem = `the master key file ${path} is in volume ${volume.path}, so a thief would get both`;
    throw new CopysetError('request.invalid', `${problem}. Move it to another disk, and set master-key-file`);
  }
  return ring;
}

/** Checks the settings without opening the store. */
export async function checkKeySettings({ masterKeyFile, kmsUrl, kmsTokenFile }: KeySettings): Promise<void> {
  if ((kmsUrl === undefined) !== (kmsTokenFile === undefined))
    throw new CopysetError('request.invalid', 'a key service needs both kms-url and kms-token-file');
  if (masterKeyFile !== undefined) await readMasterKeys(masterKeyFile);
}

/** An invalid token must not reach `fetch`, whose error would quote it. */
async function readToken(path: string): Promise<string> {
  const token = (await readTextFile(path)).trim();
  if (!/^[!-~]+$/.test(token)) throw new CopysetError('request.invalid', `${path} does not contain a token`);
  return token;
}
