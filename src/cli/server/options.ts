/** The options that only the server's commands have, and the table against which those commands are typed. */
import type { Values } from '../../base/config/option.ts';
import { option, optional } from '../../base/config/option.ts';
import { anyText, bytes, duration, integer, list, path, switchValue } from '../../base/config/value.ts';
import { dayMs, MiB } from '../../base/units.ts';
import { type CallOf, commandDefiner } from '../../clients/terminal/command.ts';
import { commonOptions } from '../../clients/terminal/options.ts';
import { inTopic } from '../../contracts/options/topics.ts';
import { nodeName } from '../../contracts/options/values.ts';
import { edgeTable, serverOptionNames } from '../../server/options/table.ts';

export const devOptions = inTopic('Nodes', {
  nodes: optional(integer(1, 16), 'run a site of this many nodes on this machine, by default with two volumes each'),
  edges: optional(
    integer(0, 16),
    'also run a fleet of this many edges, which share a cache; by default as many as before',
  ),
  edgeBudget: optional(
    bytes(8 * MiB, 2 ** 50),
    'with --edges, the disk space for the cache of each member; by default 10GiB',
  ),
  restartAfterMs: option(
    duration(1_000, dayMs),
    8_000,
    'with --nodes, the time until a node that has ended starts again; SIGUSR2 to the parent process starts it at once',
  ),
});

const ownOptions = {
  ...inTopic('General', {
    origin: option(switchValue, false, 'show the source of each value'),
  }),
  ...inTopic('Nodes', {
    noStart: option(switchValue, false, 'do not start the service; `copyset serve --dir` runs the node'),
    lost: optional(list(nodeName), 'the nodes that do not answer; confirms that they are switched off'),
  }),
  ...inTopic('Encryption', {
    prepare: option(switchValue, false, 'only add the next key, so that all machines can get it before any uses it'),
  }),
  ...inTopic('Backup and recovery', {
    otherSiteIsGone: option(switchValue, false, 'confirm that the site which last used the volumes will not run again'),
    readPercent: option(integer(0, 100), 100, 'percentage of the data to read; all metadata is always read'),
    at: optional(
      anyText('TIME|SNAPSHOT'),
      'a snapshot id, or the last snapshot before a time such as `2026-12-24T18:00Z` or `3h` ago; ' +
        'by default the newest',
    ),
    series: optional(
      anyText('SERIES'),
      'a series of snapshots from `backup ls`, if several stores have made backups there',
    ),
  }),
  ...inTopic('Metrics and logs', {
    report: optional(path, 'for `doctor`: write a bug report to this new file, without secrets or names of objects'),
    reportLog: optional(path, "for `doctor --report`: a file with the server's log, which the report summarizes"),
  }),
};

export const serverCommandTable = { ...edgeTable, ...commonOptions, ...devOptions, ...ownOptions };

type Table = typeof serverCommandTable;
export type OptionName = keyof Table;
export type Call<Name extends OptionName> = CallOf<Table, Name>;
export type Defaults = Partial<Values<Table>>;

export const defineCommand = commandDefiner<Table>();

/** All that a configuration file can set. */
export const devOptionNames = [
  'nodes',
  'sites',
  'edges',
  'edgeBudget',
  'restartAfterMs',
  ...serverOptionNames,
] as const;

/** The options of a server that `node init` and `node join` accept, and keep in node.yaml. */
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
