/** What a thief can compute from a root key and a catalog, and the ports at which it can be tried. */

import { present } from '../../src/base/assert.ts';
import { systemClock } from '../../src/base/clock.ts';
import { decrypt } from '../../src/base/encryption/cipher.ts';
import { isCopysetError } from '../../src/base/errors.ts';
import { groupSecretsCodec } from '../../src/features/sites/group/records.ts';
import { dial, type Route } from '../../src/features/sites/group/wire/dial.ts';
import { newSecureContext } from '../../src/features/sites/group/wire/protocol.ts';
import { readDataKey } from '../../src/store/access/data-key.ts';
import { groupCodec, groupKey, groupSecretsLabel } from '../../src/store/catalog/records/group.ts';
import { readRecord } from '../../src/store/catalog/stored.ts';
import type { Kv } from '../../src/store/kv/kv.ts';

export async function stealSecrets(kv: Kv, rootSecret: string) {
  const dataKey = present(await readDataKey(kv, rootSecret), 'the data key');
  const group = (await readRecord(kv, groupCodec, groupKey))?.record;
  const secrets = group && present(decrypt(dataKey, group.encryptedSecrets, groupSecretsLabel), "the group's secrets");
  return { dataKey, group: group && secrets && { group, secrets: groupSecretsCodec.decode(secrets) } };
}

/** Whether the port for sites accepts the key. Rejects if nothing listens there. */
export async function connectsAs(route: Route | undefined): Promise<boolean> {
  const dialing = { clock: systemClock, secureContext: newSecureContext(), timeoutMs: 30_000 };
  try {
    (await dial('victim', present(route, 'a route'), dialing)).socket.destroy();
    return true;
  } catch (error) {
    if (isCopysetError(error, 'site.refused')) return false;
    throw error;
  }
}
