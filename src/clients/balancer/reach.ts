/**
 * Tries the connections that a load balancer will make. Its own check reads only the configuration, so it accepts one
 * with a blocked port or a wrong authority, although every request would then fail.
 */
import { once } from 'node:events';
import { readFile } from 'node:fs/promises';
import { connect } from 'node:net';
import { type CallOptions, throwIfAborted } from '../../base/async/abort.ts';
import { deadline, systemClock } from '../../base/clock.ts';
import { type Address, address as addressType } from '../../base/config/value.ts';
import { CopysetError } from '../../base/errors.ts';
import type { Balancer, Settings } from './balancer.ts';
import { describePool, type Pool, type PoolNode } from './pool.ts';

const connectMs = 3_000;

type Setup = { readonly balancer: Balancer; readonly settings: Settings };

/** Rejects with `precondition_failed` unless the balancer could use at least one node that is not drained. */
export async function reachAny(pool: Pool, { balancer, settings }: Setup, options: CallOptions): Promise<void> {
  using limit = deadline(systemClock, connectMs, 'connecting to a node', options);
  const { signal } = limit;
  const reach = async ({ address, health }: PoolNode) => {
    await reachPort(address, 'check `listen` and `balancer-host` on the nodes, and the firewall', signal);
    if (balancer.checksHealth && health !== undefined)
      await reachPort(health, 'check `metrics-listen` on the nodes, and the firewall', signal);
    if (balancer.isProxy && pool.usesTls) await verifyCertificate(address, settings, signal);
  };
  try {
    await Promise.any(pool.nodes.filter(({ isDrained }) => !isDrained).map(reach));
  } catch (cause) {
    throwIfAborted(options.signal);
    const [first] = (cause as AggregateError).errors as Error[];
    const message = `this machine reaches none of the nodes ${describePool(pool)}: ${first?.message}`;
    throw new CopysetError('precondition_failed', message, { cause });
  } finally {
    limit.abort(undefined);
  }
}

async function reachPort(address: Address, advice: string, signal: AbortSignal): Promise<void> {
  const socket = connect(address);
  try {
    await once(socket, 'connect', { signal });
  } catch (cause) {
    const message = `${addressType.print(address)} does not answer; ${advice}`;
    throw new CopysetError('precondition_failed', message, { cause });
  } finally {
    socket.destroy();
  }
}

async function verifyCertificate(address: Address, settings: Settings, signal: AbortSignal): Promise<void> {
  const { nodeCa, nodeCertName = '' } = settings;
  const tls = process.getBuiltinModule('node:tls');
  try {
    const socket = tls.connect({
      ...address,
      ca: await readFile(nodeCa),
      checkServerIdentity: (_, certificate) => tls.checkServerIdentity(nodeCertName, certificate),
    });
    await once(socket, 'secureConnect', { signal }).finally(() => socket.destroy());
  } catch (cause) {
    const failure = `TLS to ${addressType.print(address)} has failed (${(cause as Error).message})`;
    throw new CopysetError('precondition_failed', `${failure}; check --node-ca and --node-cert-name`, { cause });
  }
}
