/**
 * Lets every test of the object API also run through the messages between threads. COPYSET_TEST_STORE selects how a
 * site in memory provides its store: `channel` (through a message channel) or `thread` (to another thread and back).
 */
import { MessageChannel, type MessagePort, Worker } from 'node:worker_threads';
import { serveStore } from '../../src/server/threads/serve-store.ts';
import { connectStore } from '../../src/server/threads/thread-store.ts';
import type { ObjectStore } from '../../src/store/object/store.ts';

export async function storeAsAsked(store: ObjectStore): Promise<ObjectStore> {
  const asked = process.env.COPYSET_TEST_STORE;
  if (asked === 'channel') return connectStore(portTo(store)).store;
  return asked === 'thread' ? await throughThread(store) : store;
}

/** Whether sites provide a store behind messages. */
export function runsInThread(): boolean {
  return process.env.COPYSET_TEST_STORE !== undefined;
}

/** A port whose other end serves the store. */
function portTo(store: ObjectStore): MessagePort {
  const { port1, port2 } = new MessageChannel();
  serveStore(store, port2);
  port2.unref();
  return port1;
}

export type RelayTask = { readonly store: MessagePort; readonly client: MessagePort };

/** The thread uses the store like an S3 thread does and serves it back. */
async function throughThread(store: ObjectStore): Promise<ObjectStore> {
  const { port1, port2 } = new MessageChannel();
  const ports: RelayTask = { store: portTo(store), client: port2 };
  const relay = new Worker(new URL('./relay-worker.ts', import.meta.url), {
    workerData: ports,
    transferList: [ports.store, ports.client],
  });
  relay.unref();
  return connectStore(port1).store;
}
