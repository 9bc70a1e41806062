/** A proxy that learns the outcome of each request, even if the client has died before the response. */
import { once } from 'node:events';
import { createServer, type IncomingMessage, request, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';

/** Requests are described as `METHOD /PATH?QUERY`. Those for which `mayPass` returns false do not reach the store. */
export async function startWitness(store: string, mayPass: (asked: string) => boolean) {
  const succeeded: string[] = [];
  const endings: Promise<unknown>[] = [];
  const pass = (incoming: IncomingMessage, outgoing: ServerResponse) => {
    const { method, url: path = '', rawHeaders: headers } = incoming;
    const asked = `${method} ${decodeURIComponent(path)}`;
    if (!mayPass(asked)) return;
    const passed = request(store, { method, path, headers, setHost: false });
    endings.push(new Promise((resolve) => passed.on('close', resolve)));
    passed.on('error', () => outgoing.destroy());
    passed.on('response', (response) => {
      const { statusCode = 500, rawHeaders } = response;
      if (statusCode < 300) succeeded.push(asked);
      outgoing.writeHead(statusCode, rawHeaders);
      response.on('data', (chunk) => outgoing.write(chunk)).on('end', () => outgoing.end());
    });
    incoming.on('data', (chunk) => passed.write(chunk));
    incoming.on('close', () => (incoming.complete ? passed.end() : passed.destroy()));
  };
  const server = createServer(pass).listen(0, '127.0.0.1');
  await once(server, 'listening');
  return {
    endpoint: `http://127.0.0.1:${(server.address() as AddressInfo).port}`,
    /** Waits for the requests that are under way, and returns all that have succeeded. */
    stop: async () => {
      server.close().closeAllConnections();
      await Promise.all(endings);
      return succeeded;
    },
  };
}
