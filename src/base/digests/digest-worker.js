/**
 * A thread of digest-threads.ts. It is JavaScript, because loading TypeScript would cost each thread much more memory.
 */
import { createHash } from 'node:crypto';
import { parentPort, workerData as ring } from 'node:worker_threads';
import { createCRC64 } from 'hash-wasm';

/** All streams share one instance, as in checksum.ts. */
const crc64 = await createCRC64('9a6c9329ac4bc9b5');

function startCrc64() {
  let state = crc64.init().save();
  const update = (bytes) => {
    state = crc64.load(state).update(bytes).save();
  };
  return { update, digest: (encoding) => crc64.load(state).digest(encoding) };
}

const hashes = new Map();

parentPort.on('message', ({ stream, kind, from, to }) => {
  const hash = hashes.get(stream) ?? (kind === 'md5' ? createHash('md5') : startCrc64());
  if (from === undefined) {
    hashes.delete(stream);
    parentPort.postMessage(hash.digest('hex'));
    return;
  }
  hash.update(ring.subarray(from, to));
  hashes.set(stream, hash);
  parentPort.postMessage(undefined);
});
