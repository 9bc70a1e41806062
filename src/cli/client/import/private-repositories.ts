/** Copyset keeps private repositories from anonymous clients, whatever a policy says. Other services do not. */

import type { S3Path } from '../../../clients/s3/client.ts';
import { firstObject } from '../../../clients/transfer/first-object.ts';
import { refuseIfOpen } from '../../../clients/transfer/open-policy.ts';
import type { Connection } from '../../../clients/transfer/transfer.ts';
import { unlessMissingOrDenied } from '../../../clients/transfer/uploaded-parts.ts';
import { privateRoots } from '../../../contracts/hub/layout.ts';
import { prefixBelow } from '../../common/s3-location.ts';

type Export = { readonly source: Connection; readonly target: Connection; readonly from: S3Path; readonly to: S3Path };

/** Rejects with `conflict` if the policy of the target, or the one that it would get, opens a private repository. */
export async function refuseToPublish({ source, target, from, to }: Export, copiesPolicy: boolean): Promise<void> {
  const folder = prefixBelow(from.key);
  for (const root of privateRoots.filter((each) => each.startsWith(folder) || folder.startsWith(each))) {
    const prefix = root.startsWith(folder) ? root : folder;
    const first = await firstObject(source, { bucket: from.bucket, key: prefix }).catch(unlessMissingOrDenied);
    if (first === undefined) continue;
    const key = prefixBelow(to.key) + first.key.slice(folder.length);
    await refuseIfOpen(target, { bucket: to.bucket, key }, 'nothing was copied');
    if (copiesPolicy) await refuseIfOpen(source, { bucket: from.bucket, key }, 'nothing was copied');
  }
}
