/** `node.yaml` in the data directory is the configuration that `node init` and `node join` write. */
import type { OptionName } from './options.ts';

export const nodeConfigName = 'node.yaml';

/** The options of a server that both commands accept, and keep in that file. */
export const keptOptionNames = [
  'listen',
  'volumes',
  'zone',
  'rack',
  'nodeListen',
  'nodeAddress',
  'adminListen',
  'metricsListen',
  'tls',
  'encryptBlocks',
] as const satisfies readonly OptionName[];

export type KeptOptionName = (typeof keptOptionNames)[number];
