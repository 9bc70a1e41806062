/** What a hostile team does. An attack that the server never had to deal with fails the benchmark. */
import { ok } from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { setMaxListeners } from 'node:events';
import { setTimeout as sleep } from 'node:timers/promises';
import { aborted } from 'node:util';
import { isCopysetError } from '../../src/base/errors.ts';
import { GiB, MiB } from '../../src/base/units.ts';
import { differenceSize } from '../../src/features/sites/blocks/answer.ts';
import {
  askMany,
  deepFolder,
  deepKey,
  largestXml,
  maxPartBytes,
  objectElements,
  pageEntries,
  putDeepKeys,
  putDeepRule,
  putHuge,
  ruleCount,
  times,
} from '../../test/support/costly/inputs.ts';
import { type SharedSite, sumOfMetric } from '../../test/support/costly/site.ts';
import { asDifference, StolenEdge } from '../../test/support/costly/stolen-edge.ts';
import { type Request, Tenant, textOf } from '../../test/support/costly/tenant.ts';
import { formatFixed, formatWhole } from '../../test/support/statistics.ts';

/** Attacks until the signal aborts, and says what it has achieved. */
type Run = (signal: AbortSignal) => Promise<string>;

export type Attack = {
  readonly name: string;
  /** The server that is attacked, and from which the quiet team reads. */
  readonly at: 'site' | 'member';
  readonly prepare: (site: SharedSite) => Promise<Run>;
};

const clientCount = 16;
const team = 'hostile';
const ownBucket = 'hostile';

/** Lets each client repeat the action until the signal aborts. Resolves with the number of finished actions. */
async function flood(signal: AbortSignal, act: () => Promise<unknown>, clients = clientCount): Promise<number> {
  let count = 0;
  const repeat = async () => {
    try {
      for (; !signal.aborted; count++) await act();
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  };
  await Promise.all(times(clients, repeat));
  ok(count > 0, 'no request of the attack has ended');
  return count;
}

async function withBucket(site: SharedSite, options?: Parameters<SharedSite['addTeam']>[1]): Promise<Tenant> {
  const tenant = await site.addTeam(team, options);
  await tenant.ask({ method: 'PUT', path: `/${ownBucket}` });
  return tenant;
}

function atMember(site: SharedSite, { key }: Tenant): Tenant {
  return new Tenant(site.servers().member.endpoint, key);
}

/** Each key has its own chain of folders, which the rules must follow. */
async function storeRules(site: SharedSite): Promise<Run> {
  const tenant = await withBucket(site);
  const keyOf = (at: number) => deepKey(1, deepFolder.replace('d', String(at)));
  await askMany(tenant, pageEntries, (at) => ({ method: 'PUT', path: `/${ownBucket}/${keyOf(at)}` }));
  for (let number = 0; number < ruleCount; number++) await tenant.ask(putDeepRule(ownBucket, number));
  const charged = () => sumOfMetric(site.servers().site, 'copyset_team_thread_seconds_total', `"user:${team}"`);
  return async (signal) => {
    const before = await charged();
    await aborted(signal, site);
    const seconds = (await charged()) - before;
    ok(seconds > 0, 'the rules have caused no work; try more --seconds');
    return `${ruleCount} rules of 240 folders caused ${formatFixed(seconds, 1)} s of work`;
  };
}

async function restartWithRules(site: SharedSite): Promise<Run> {
  const run = await storeRules(site);
  await site.restart();
  return run;
}

async function leaveDownloadsUnread(site: SharedSite): Promise<Run> {
  const tenant = await site.addTeam(team);
  await putHuge(tenant, { bucket: site.bucket, key: 'huge' }, 1000 * GiB);
  return async (signal) => {
    const open = () => atMember(site, tenant).open({ method: 'GET', path: `/${site.bucket}/huge`, signal });
    const downloads = await Promise.allSettled(times(44, open));
    await aborted(signal, site);
    const begun = downloads.filter((each) => each.status === 'fulfilled' && each.value.statusCode === 200);
    ok(begun.length > 0, 'no download has begun');
    return `${begun.length} of ${downloads.length} downloads of 1,000 GiB began, and were not read`;
  };
}

async function copyWithLimit(site: SharedSite): Promise<Run> {
  const tenant = await withBucket(site, { maxWriteBytes: MiB });
  await putHuge(await site.addTeam('builder'), { bucket: ownBucket, key: 'source' }, maxPartBytes);
  const path = `/${ownBucket}/copy`;
  const headers = { 'x-amz-copy-source': `/${ownBucket}/source` };
  const partCount = 8;
  return async (signal) => {
    let parts = 0;
    const copy = async () => {
      const uploadId = await tenant.createUpload(path);
      let list = '';
      for (let number = 1; number <= partCount && !signal.aborted; number++, parts++) {
        const reply = await tenant.ask({ method: 'PUT', path, headers, query: { uploadId, partNumber: `${number}` } });
        list += `<Part><PartNumber>${number}</PartNumber><ETag>${textOf(reply, 'ETag')}</ETag></Part>`;
      }
      const body = `<CompleteMultipartUpload>${list}</CompleteMultipartUpload>`;
      await tenant.ask({ method: 'POST', path, query: { uploadId }, body });
    };
    const objects = await flood(signal, copy);
    return `copied ${formatWhole(parts)} parts of 5 GiB into ${objects} objects, with a limit of 1 MiB/s`;
  };
}

async function askForDifferences(site: SharedSite): Promise<Run> {
  const tenant = await site.addTeam(team);
  const old = randomBytes(8 * MiB);
  // As in a further step of training, the low bits of every number change.
  const changed = randomBytes(old.byteLength).map((noise, at) => (old[at] ?? 0) ^ (at % 2 === 0 ? noise & 15 : 0));
  for (const [key, body] of Object.entries({ old, changed }))
    await tenant.ask({ method: 'PUT', path: `/${site.bucket}/${key}`, body });
  return async (signal) => {
    await using edge = new StolenEdge(site.grant.token);
    const block = { ...(await edge.firstBlockOf('changed')), base: asDifference(await edge.firstBlockOf('old')).base };
    let differences = 0;
    const count = await flood(signal, async () => {
      if ((await edge.readBlocks([block])).firstSize === differenceSize) differences += 1;
    });
    ok(differences > 0, 'the site has computed no difference');
    return `an edge got ${count} blocks of 8 MiB, ${differences} of them as differences`;
  };
}

/** Returns a function that starts many reads of a team with 5 requests/s, and resolves with how many were served. */
async function limitedReader(site: SharedSite) {
  const tenant = atMember(site, await site.addTeam(team, { maxRequests: 5 }));
  return async (count: number, signal: AbortSignal) => {
    setMaxListeners(0, signal);
    const read = () => tenant.ask({ method: 'GET', path: `/${site.bucket}/small`, signal });
    return (await Promise.allSettled(times(count, read))).filter(({ status }) => status === 'fulfilled').length;
  };
}

async function readWithLimit(site: SharedSite): Promise<Run> {
  const read = await limitedReader(site);
  return async (signal) => {
    const served = await read(400, signal);
    ok(served > 0 && served < 400, `${served} reads were served, so none has waited for the limit`);
    return `started 400 reads with a limit of 5 requests/s, of which ${served} were served`;
  };
}

async function disconnectWaiters(site: SharedSite): Promise<Run> {
  const read = await limitedReader(site);
  return async (signal) => {
    let gone = 0;
    const waitAndLeave = async () => {
      gone += 90 - (await read(90, AbortSignal.timeout(1000)));
    };
    await flood(signal, waitAndLeave, 1);
    const sinceMs = performance.now();
    const next = (await read(1, AbortSignal.timeout(30_000))) === 1 ? 'took' : 'failed after';
    const nextMs = performance.now() - sinceMs;
    ok(gone > 0, 'no client has waited');
    return `${gone} waiting clients left, 90 at a time; its next read ${next} ${formatWhole(nextMs)} ms`;
  };
}

/** Counts the audit lines that contain the text. They may arrive a moment after the replies. */
async function countAudited(site: SharedSite, text: string): Promise<number> {
  await sleep(1000);
  return site.dev().audit.filter((line) => JSON.stringify(line).includes(text)).length;
}

async function deleteForbiddenKeys(site: SharedSite): Promise<Run> {
  const tenant = await withBucket(site, { denied: `${ownBucket}/d/*` });
  const body = Buffer.from(`<Delete>${objectElements([...times(pageEntries - 1, deepKey), 'allowed-key'])}</Delete>`);
  return async (signal) => {
    const count = await flood(signal, async () => {
      const reply = await tenant.ask({ method: 'POST', path: `/${ownBucket}`, query: { delete: '' }, body });
      ok(reply.includes('AccessDenied') && reply.includes('<Deleted>'), 'the reply lacks the refusals or the delete');
    });
    return `${count} deletes, each behind 999 forbidden keys; ${await countAudited(site, 'allowed-key')} audit lines`;
  };
}

async function sendGiantIds(site: SharedSite): Promise<Run> {
  const tenant = await withBucket(site);
  const head = tenant.headOf({ method: 'DELETE', path: `/${ownBucket}`, query: { policy: '' } });
  const requestId = 'A'.repeat(1_100_000);
  return async (signal) => {
    await using edge = new StolenEdge(site.grant.token);
    ok((await edge.forward(head, 'A')).status === 204, 'the request fails even with a short id');
    let changes = 0;
    const count = await flood(signal, async () => {
      try {
        if ((await edge.forward(head, requestId)).status === 204) changes += 1;
      } catch (error) {
        if (!isCopysetError(error, 'request.invalid', 'request.too_large', 'site.refused')) throw error;
      }
    });
    const lines = (await countAudited(site, 'DeleteBucketPolicy')) - 1;
    return `${count} request ids of 1.1 MB through an edge; ${changes} changes, ${lines} audit lines`;
  };
}

/** A flood may be told to slow down, but some of its requests must be served. */
function repeating(tenant: Tenant, request: Request, what: string, minBytes = 0): Run {
  return async (signal) => {
    let served = 0;
    const count = await flood(signal, async () => {
      const { status, bytes } = await tenant.send(request);
      if (status === 503) return;
      ok(status === 200 && bytes >= minBytes, `a request got status ${status} and ${bytes} bytes`);
      served += 1;
    });
    ok(served > 0, 'all requests of the attack were refused');
    return `${served} ${what}; ${count - served} refused`;
  };
}

async function listLargestPages(site: SharedSite): Promise<Run> {
  const tenant = await withBucket(site);
  await putDeepKeys(tenant, ownBucket);
  const request = { method: 'GET', path: `/${ownBucket}`, query: { versions: '' } };
  return repeating(tenant, request, 'listings of 1,000 keys of 1 KiB', 3 * MiB);
}

async function sendLargestDocuments(site: SharedSite): Promise<Run> {
  const body = Buffer.from(largestXml('VersioningConfiguration', '<Status>Enabled</Status>'));
  const request = { method: 'PUT', path: `/${ownBucket}`, query: { versioning: '' }, body };
  return repeating(await withBucket(site), request, 'XML documents of 4 MiB');
}

export const attacks: readonly Attack[] = [
  { name: 'rules', at: 'site', prepare: storeRules },
  { name: 'rules-after-restart', at: 'site', prepare: restartWithRules },
  { name: 'unread-downloads', at: 'member', prepare: leaveDownloadsUnread },
  { name: 'copies', at: 'site', prepare: copyWithLimit },
  { name: 'differences', at: 'site', prepare: askForDifferences },
  { name: 'limited-reads', at: 'member', prepare: readWithLimit },
  { name: 'disconnects', at: 'member', prepare: disconnectWaiters },
  { name: 'forbidden-keys', at: 'site', prepare: deleteForbiddenKeys },
  { name: 'request-ids', at: 'site', prepare: sendGiantIds },
  { name: 'listings', at: 'site', prepare: listLargestPages },
  { name: 'documents', at: 'site', prepare: sendLargestDocuments },
];
