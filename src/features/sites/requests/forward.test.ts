import { once } from 'node:events';
import { Readable } from 'node:stream';
import { expect, onTestFinished, test } from 'vitest';
import type { Forward } from '../../../api/s3/forwarded-request.ts';
import { systemClock as clock } from '../../../base/clock.ts';
import { silentLog as log } from '../../../base/observe/log.ts';
import { connectToPeers } from '../group/wire/connect.ts';
import { dial } from '../group/wire/dial.ts';
import { listenForPeers, maxConnections } from '../group/wire/listen.ts';
import { newSecureContext } from '../group/wire/protocol.ts';
import type { Peers } from '../peers.ts';
import { answerForwarded, forwardToHomes } from './forward.ts';

const peer = { name: 'b', number: 2 };

/** The client's team is its request id. A reply lasts until its call is canceled. */
const serve: Forward = async ({ requestId }, _, { onTeam, signal } = {}) => {
  onTeam?.(requestId);
  const body = new Readable({ read: () => undefined });
  signal?.addEventListener('abort', () => body.push(null));
  return { status: 200, headers: {}, body };
};
const home = answerForwarded(serve, clock);

function senderTo(peers: Pick<Peers, 'call'>) {
  const forward = forwardToHomes({ peers, awaitForwarded: async () => true, flush: async () => undefined });
  const head = { site: 'a', method: 'GET', target: '/', headers: [], domains: [], isSecure: false };
  return (team: string | undefined, clientAddress = '192.0.2.1') =>
    forward({ ...head, requestId: team ?? 'anonymous', clientAddress }, Readable.from([]), { team });
}

test('anonymous clients at many addresses cannot take the places of teams', async () => {
  const send = senderTo({ call: (_site, _method, message, options = {}) => home.answer(peer, message, options) });
  await Promise.allSettled(Array.from({ length: 1024 }, (_, at) => send(undefined, `10.0.${at >> 8}.${at % 256}`)));
  await expect(send(undefined)).rejects.toMatchObject({ code: 'busy' });
  expect((await send('user:quiet')).status).toBe(200);
});

test('at the limit, the largest team loses connections, and not the calls that are about to begin', async () => {
  const caller = { key: new Uint8Array(32).fill(7), peer, onlyMethods: [home.name], machines: 1 };
  const shared = { clock, log, limitOf: () => undefined };
  const callers = { findCaller: () => caller, refreshCallers: async () => undefined };
  const listen = { host: '127.0.0.1', port: 0 };
  const listener = await listenForPeers({ ...shared, ...callers, listen, methods: [home] });
  const route = { addresses: [`127.0.0.1:${listener.address.port}`], identity: 'b', key: caller.key };
  const peers = connectToPeers({ ...shared, findRoute: () => route });
  onTestFinished(async () => void (await Promise.all([peers.close(), listener.close()])));
  const send = senderTo(peers);
  await Promise.all(Array.from({ length: maxConnections.guest + 64 }, () => send('user:busy')));
  const { socket } = await dial('a', route, { clock, secureContext: newSecureContext(), timeoutMs: 30_000 });
  const outcome = Promise.race(['data', 'close'].map((event) => once(socket, event).then(() => event)));
  await send('user:busy');
  socket.write('POST /forward HTTP/1.1\r\nhost: a\r\n\r\n');
  expect(await outcome).toBe('data');
});
