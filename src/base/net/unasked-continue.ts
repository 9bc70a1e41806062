/**
 * Lets undici accept a `100 Continue` that no request has asked for. The data nodes of HDFS send one for every upload,
 * and RFC 9110, 15.2 allows that. undici closes the connection instead, and has no option for it. So this file reaches
 * into its parser, and unasked-continue.test.ts notices when a new version changes that.
 */
import { createRequire } from 'node:module';
import type { Dispatcher } from 'undici';

const require = createRequire(import.meta.url);

type Parser = { onHeadersComplete(status: number, isUpgrade: boolean, keepsAlive: boolean): number };

/** Returns the pool, whose connections now skip status 100 like any other interim response. */
export function acceptingContinue(pool: Dispatcher): Dispatcher {
  const { kSocket, kParser } = require('undici/lib/core/symbols.js');
  return pool.on('connect', (_, targets) => {
    const parser: Parser = Reflect.get(targets.at(-1) as Dispatcher, kSocket)[kParser];
    const original = parser.onHeadersComplete.bind(parser);
    parser.onHeadersComplete = (status, ...rest) => original(status === 100 ? 102 : status, ...rest);
  });
}
