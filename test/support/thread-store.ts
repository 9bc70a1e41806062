/**
 * Lets every test of the object API also run through the messages between threads. With COPYSET_TEST_STORE set, a
 * site in memory provides its services through a message channel.
 */
import { MessageChannel, type MessagePort } from 'node:worker_threads';
import type { Services } from '../../src/server/services.ts';
import { serveStore } from '../../src/server/threads/serve-store.ts';
import { connectStore } from '../../src/server/threads/thread-store.ts';

export function servicesAsAsked<S extends Services>(services: S): S {
  return process.env.COPYSET_TEST_STORE === undefined ? services : { ...services, ...connectStore(portTo(services)) };
}

/** A port whose other end serves them. */
function portTo(services: Services): MessagePort {
  const { port1, port2 } = new MessageChannel();
  serveStore(services, port2);
  port2.unref();
  return port1;
}
