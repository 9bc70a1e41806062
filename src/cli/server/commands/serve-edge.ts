import { resolve } from 'node:path';
import { printAddress } from '../../../base/config/value.ts';
import type { StatusAtEdge } from '../../../contracts/admin/edge-service.ts';
import { tlsOf } from '../../../server/server-options.ts';
import { printAtEdge } from '../../common/at-edge.ts';
import { defineCommand } from '../options.ts';
import { runEdge } from '../serving.ts';
import { serveDefaults } from './serve.ts';

const serverNames = [
  ...(['dir', 'token', 'budget', 'upstream', 'listen', 'metricsListen', 'tlsCert', 'tlsKey', 'tlsClientCa'] as const),
  ...(['hostDomains', 'trustedProxies', 'region', 'memoryBytes', 'drainTimeoutMs', 'logLevel'] as const),
  ...(['threads', 'hubApi', 'hubApiBuckets', 'publicMaxAgeMs'] as const),
  ...(['memberListen', 'memberAddress', 'machine', 'encryptBlocks'] as const),
];

export const edgeServe = defineCommand({
  name: 'edge serve',
  text: 'serve the buckets of another site from a cache on this machine',
  arguments: [],
  options: ['json', ...serverNames],
  inFile: serverNames,
  defaults: serveDefaults,
  run: async ({ options }, { output, terminal }) => {
    const own = { budgetBytes: options.budget, upstream: options.upstream?.map(printAddress) };
    const onReady = (status: StatusAtEdge) => output.value({ ...status, pid: process.pid }, () => printAtEdge(status));
    return runEdge({ ...options, ...own, directory: resolve(options.dir), tls: tlsOf(options) }, { terminal, onReady });
  },
});
