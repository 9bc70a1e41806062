/**
 * Keeps `catalog restore` from making a second site beside nodes that still run. The new site has another site key, so
 * it could not fence them. The command lacks the old key, and can only see whether their ports are open.
 */
import { once } from 'node:events';
import { connect } from 'node:net';
import { type CallOptions, throwIfAborted } from '../../../base/async/abort.ts';
import { deadline, systemClock } from '../../../base/clock.ts';
import { CopysetError } from '../../../base/errors.ts';
import { decodeSiteRecord, type SiteNode } from '../../catalog/records/site.ts';
import type { Put } from '../../kv/kv.ts';
import { parseAddress } from '../addresses.ts';

const connectTimeoutMs = 4_000;

/** `siteRecords` are the copy's records of the kind `site`. Rejects with `precondition_failed` if a node answers. */
export async function refuseRunningNodes(siteRecords: AsyncIterable<Put>, call: CallOptions = {}): Promise<void> {
  const nodes = (await Array.fromAsync(siteRecords)).flatMap(({ value }) => decodeSiteRecord(value).nodes);
  const areOpen = await Promise.all(nodes.map((node) => hasOpenPort(node, call)));
  const running = nodes.filter((_, at) => areOpen[at]).map(({ name, address }) => `${name} (${address})`);
  if (running.length === 0) return;
  throw new CopysetError(
    'precondition_failed',
    `Nodes of this site are still running: ${running.join(', ')}. Run \`copyset catalog recover\` on one of them, ` +
      'or stop them for good',
  );
}

async function hasOpenPort({ address }: SiteNode, call: CallOptions): Promise<boolean> {
  using limit = deadline(systemClock, connectTimeoutMs, `connecting to ${address}`, call);
  const socket = connect(parseAddress(address));
  try {
    await once(socket, 'connect', { signal: limit.signal });
    return true;
  } catch {
    throwIfAborted(call.signal);
    return false;
  } finally {
    socket.destroy();
  }
}
