/** Reminds the operator that the copies of the catalog in storage engines are useless without the root key. */

import type { StoreStatus } from '../../../contracts/admin/contract.ts';
import type { Diagnosis } from '../../../contracts/admin/diagnosis.ts';
import { isUrl } from '../../../contracts/storage/volume-location.ts';
import type { ServerOptions } from '../../../server/running-server.ts';

export function checkCatalogCopies(options: ServerOptions, status: StoreStatus | undefined): readonly Diagnosis[] {
  const { volumes, rootKey, directory, catalogCopyPeriodMs } = options;
  const paths = status?.volumes ?? (typeof volumes === 'number' ? [] : volumes);
  if (catalogCopyPeriodMs === 0 || !paths.some(({ path }) => isUrl(path))) return [];
  const check = 'catalog';
  const message = 'Storage engines keep a copy of the catalog, which only the root key can decrypt.';
  if (rootKey !== undefined)
    return [{ check, state: 'ok', message: `${message} Keep that key in another place, too.` }];
  return [{ check, state: 'warning', message, fix: `Keep a copy of ${directory}/root-key.json on another machine.` }];
}
