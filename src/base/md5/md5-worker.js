/** A thread of md5-threads.ts. It is JavaScript, because loading TypeScript would cost each thread much more memory. */
import { createHash } from 'node:crypto';
import { parentPort, workerData as ring } from 'node:worker_threads';

const hashes = new Map();

parentPort.on('message', ({ stream, from, to }) => {
  const hash = hashes.get(stream) ?? createHash('md5');
  if (from === undefined) {
    hashes.delete(stream);
    parentPort.postMessage(hash.digest('hex'));
    return;
  }
  hashes.set(stream, hash.update(ring.subarray(from, to)));
  parentPort.postMessage(undefined);
});
