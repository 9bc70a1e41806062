/** Replaces the gRPC package with the part of its API that the driver of etcd uses. */
import { Duplex } from 'node:stream';
import { replaceModule } from '../modules.ts';
import { type Answer, Channel, type ChannelOptions, connectivityState } from './channel.ts';
import { notModelled, status } from './wire.ts';

export function installEtcd(): void {
  const credentials = {
    createInsecure: () => undefined,
    createSsl: () => {
      throw notModelled('TLS');
    },
  };
  replaceModule('@grpc/grpc-js', { Client, Metadata: Map, connectivityState, credentials, status });
}

type Metadata = ReadonlyMap<string, string>;
type Method = [path: string, encode: (message: unknown) => Buffer, decode: (bytes: Buffer) => unknown];
type UnaryCall = [
  ...Method,
  message: unknown,
  metadata: Metadata,
  done: (error: Error | null, answer?: unknown) => void,
];

class Client {
  readonly #channel: Channel;

  constructor(target: string, _credentials: unknown, options: ChannelOptions) {
    this.#channel = new Channel(target, options);
  }

  getChannel(): Channel {
    return this.#channel;
  }

  makeUnaryRequest(...[path, encode, decode, message, metadata, done]: UnaryCall) {
    const onAnswer = (answer: Answer) => (answer instanceof Error ? done(answer) : done(null, decode(answer)));
    return {
      cancel: this.#channel.start({ ...requestOf(path, encode(message), metadata), isStream: false, onAnswer }),
    };
  }

  makeBidiStreamRequest(...[path, encode, decode, metadata]: [...Method, metadata: Metadata]) {
    let cancel: (() => void) | undefined;
    const onAnswer = (answer: Answer) =>
      answer instanceof Error ? stream.destroy(answer) : stream.push(decode(answer));
    const stream: Duplex = new Duplex({
      objectMode: true,
      read: () => {},
      write: (message, _encoding, done) => {
        if (cancel !== undefined) throw notModelled('several requests in one stream');
        cancel = this.#channel.start({ ...requestOf(path, encode(message), metadata), isStream: true, onAnswer });
        done();
      },
    });
    return Object.assign(stream, { cancel: () => cancel?.() });
  }

  close(): void {
    this.#channel.close();
  }
}

function requestOf(path: string, message: Buffer, metadata: Metadata) {
  return { method: path.slice(path.lastIndexOf('/') + 1), message, needsLeader: metadata.has('hasleader') };
}
