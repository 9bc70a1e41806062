/**
 * Lets every test of the object API also run through the messages between threads. With COPYSET_TEST_STORE set, a
 * site in memory provides its store through a message channel.
 */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import { serveStore } from '../../src/server/threads/serve-store.ts';
import { connectStore } from '../../src/server/threads/thread-store.ts';
import type { ObjectStore } from '../../src/store/object/store.ts';

export function storeAsAsked(store: ObjectStore): ObjectStore {
  return process.env.COPYSET_TEST_STORE === undefined ? store : connectStore(portTo(store)).store;
}

/** A port whose other end serves the store. */
function portTo(store: ObjectStore): MessagePort {
  const { port1, port2 } = new MessageChannel();
  serveStore(store, port2);
  port2.unref();
  return port1;
}
