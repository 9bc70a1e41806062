/** The calls of other sites that administer this one. All others replicate or read, or are S3 requests. */
import type { AuditEntry } from '../../../base/observe/audit.ts';
import { handingOver as handingOverAttachment } from '../group/attachments/exchange.ts';
import { greeting, handingOver, joining } from '../group/messages.ts';
import type { Auditing } from '../group/wire/answer.ts';
import { decodeMessage, type Question } from '../peers.ts';
import { deleteCopy, enlistWriter, offerBucket, requestFailover, requestHome } from '../protocol/messages.ts';
import { announceBucket, exchangeNames, requestBucket } from '../roles/names/messages.ts';
import { runTask } from './failover/steps.ts';
import { restoreAtHome } from './undo/restore-versions.ts';
import { runVerification } from './verify/messages.ts';

/** `select` returns the arguments for the audit log, without secrets, or false if this request changes nothing. */
function row<Q>(
  { name, request }: Pick<Question<Q, unknown>, 'name' | 'request'>,
  select: (request: NoInfer<Q>) => AuditEntry['input'] | false,
) {
  const describe = (site: string, bytes: Uint8Array) => select(decodeMessage(request, bytes, { site, method: name }));
  return [name, describe] as const;
}

const ofBucket = ({ name }: { readonly name: string }) => ({ bucket: name });

const changes = new Map([
  row(
    joining,
    ({ onlyChecks, siteId, addresses, keys }) =>
      !onlyChecks && { siteId, addresses, accessKeys: keys.map(({ record }) => record.accessKeyId) },
  ),
  row(greeting, ({ isLeaving, isForced }) => isLeaving === true && { isLeaving, isForced }),
  row(handingOver, ({ epoch }) => ({ epoch })),
  row(handingOverAttachment, ({ id }) => ({ id })),
  row(offerBucket, ({ onlyChecks, bucket, force }) => !onlyChecks && { bucket: bucket.name, force }),
  row(requestBucket, ({ bucket }) => ofBucket(bucket)),
  row(announceBucket, ({ bucket }) => ofBucket(bucket)),
  row(deleteCopy, ofBucket),
  row(exchangeNames, ({ deleted }) => deleted.length > 0 && { deletedBuckets: deleted.map(({ name }) => name) }),
  row(enlistWriter, ofBucket),
  row(requestFailover, ofBucket),
  row(requestHome, ofBucket),
  row(runTask, ({ task }) => JSON.parse(task).action !== 'preview' && { task }),
  row(restoreAtHome, ({ name, restorations }) => ({ bucket: name, versions: restorations.length })),
  row(runVerification, ({ name, repair }) => repair && { bucket: name, repair }),
]);

export const describeChange: Auditing['describeChange'] = (method, site, message) =>
  changes.get(method)?.(site, message) || undefined;
