/** Follows the log of a server. */
import { readFileSync, statSync } from 'node:fs';
import type { Node } from './node.ts';

/** Returns a function that returns everything that the node has logged since this call. */
export function followLog({ host }: Node): () => string {
  const path = host.logOf('copyset');
  const fromByte = statSync(path).size;
  let known = { bytes: fromByte, text: '' };
  return () => {
    const bytes = statSync(path).size;
    if (bytes !== known.bytes) known = { bytes, text: readFileSync(path).toString('utf8', fromByte) };
    return known.text;
  };
}
