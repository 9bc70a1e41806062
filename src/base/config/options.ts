/**
 * The table of all options; flags, help texts and docs/reference/options.md are derived from it. The option
 * `nodeName` is the flag `--node-name`, and the key `node-name` in the configuration file. variables.ts says which
 * options also have an environment variable. A flag overrides the environment, which overrides the file.
 */

import { backupOptions } from './backup-options.ts';
import { balancerOptions } from './balancer-options.ts';
import { benchOptions } from './bench-options.ts';
import { bucketOptions } from './bucket-options.ts';
import { cacheOptions } from './cache-options.ts';
import { checkpointOptions } from './checkpoint-options.ts';
import { consoleOptions } from './console-options.ts';
import { edgeOptions } from './edge-options.ts';
import { encryptionOptions } from './encryption-options.ts';
import { eventOptions } from './event-options.ts';
import { generalOptions } from './general-options.ts';
import { hubCommandOptions } from './hub-command-options.ts';
import { hubOptions } from './hub-options.ts';
import { keyOptions } from './key-options.ts';
import { monitoringOptions } from './monitoring-options.ts';
import { nodeOptions } from './node-options.ts';
import { objectOptions } from './object-options.ts';
import { inTopic, type Option, type OptionInTopic } from './option.ts';
import { planOptions } from './plan-options.ts';
import { repairOptions } from './repair-options.ts';
import { roleOptions } from './role-options.ts';
import { s3ApiOptions } from './s3-api-options.ts';
import { schedulingOptions } from './scheduling-options.ts';
import { siteOptions } from './site-options.ts';
import { targetOptions } from './target-options.ts';
import type { ValueType } from './value.ts';
import { volumeOptions } from './volume-options.ts';

export const options = {
  ...inTopic('General', generalOptions),
  ...inTopic('S3 API', s3ApiOptions),
  ...inTopic('Admin API and console', consoleOptions),
  ...inTopic('Access', keyOptions),
  ...inTopic('Access', roleOptions),
  ...inTopic('Volumes', volumeOptions),
  ...inTopic('Repair and garbage collection', repairOptions),
  ...inTopic('Memory and caches', cacheOptions),
  ...inTopic('Nodes', nodeOptions),
  ...inTopic('Load balancers', balancerOptions),
  ...inTopic('Sites', siteOptions),
  ...inTopic('Edges', edgeOptions),
  ...inTopic('Encryption', encryptionOptions),
  ...inTopic('Backup and recovery', backupOptions),
  ...inTopic('Metrics and logs', monitoringOptions),
  ...inTopic('Events', eventOptions),
  ...inTopic('Machine learning', checkpointOptions),
  ...inTopic('Machine learning', hubOptions),
  ...inTopic('Machine learning', hubCommandOptions),
  ...inTopic('Machine learning', schedulingOptions),
  ...inTopic('Machine learning', benchOptions),
  ...inTopic('Objects', objectOptions),
  ...inTopic('Buckets', bucketOptions),
  ...inTopic('Import, export and targets', targetOptions),
  ...inTopic('Capacity planning', planOptions),
} as const satisfies Record<string, OptionInTopic>;

export type OptionName = keyof typeof options;
export type ValueOf<Name extends OptionName> = (typeof options)[Name] extends { readonly type: ValueType<infer T> }
  ? T | Extract<(typeof options)[Name]['default'], undefined>
  : never;
export type Values<Name extends OptionName> = { readonly [Each in Name]: ValueOf<Each> };

/**
 * The flag of an option: `blockBytes` becomes `--block-bytes`. The suffix `Ms` is dropped, because users write
 * durations with a unit: `lostAfterMs` becomes `--lost-after`.
 */
export function flagOf(name: OptionName): string {
  const { flag = name }: Option = options[name];
  return `--${flag.replace(/Ms$/, '').replace(/[A-Z]/g, (letter) => `-${letter.toLowerCase()}`)}`;
}

/** The key of an option in the configuration file: `blockBytes` becomes `block-bytes`. */
export function keyOf(name: OptionName): string {
  return flagOf(name).slice(2);
}

export function hasFlag(name: OptionName): boolean {
  return (options[name] as Option).type.hidden !== true;
}

/** Prints the option's default, or `instead` if that is given. Returns an empty string if there is no default. */
export function defaultText(name: OptionName, instead?: unknown): string {
  const entry: Option = options[name];
  const value = instead ?? entry.default;
  return value === undefined ? '' : entry.type.print(value);
}

/** Groups options by topic, in the order of the table. */
export function byTopic(names: readonly OptionName[]): ReadonlyMap<string, readonly OptionName[]> {
  const ordered = (Object.keys(options) as OptionName[]).filter((name) => names.includes(name));
  return Map.groupBy(ordered, (name) => options[name].topic);
}
