/**
 * Only servers and connections have environment variables. An option that says what one command does has none, because
 * a forgotten variable would apply to every later command, and could delete data.
 */

import { serverOptionNames } from '../../server/options/table.ts';
import { flagOf, type OptionName } from './options.ts';

const connectionNames = ['dir', 'config', 'adminUrl', 'endpoint', 'region', 'clientCert', 'clientKey'] as const;
const edgeNames = ['token', 'budget', 'upstream', 'publicMaxAgeMs', 'memberListen', 'memberAddress'] as const;
const extenderNames = ['extenderListen', 'zoneLabel'] as const;

const withVariable = new Set<OptionName>([...connectionNames, ...serverOptionNames, ...edgeNames, ...extenderNames]);

export const variablePrefix = 'COPYSET_';

/** The environment variable of an option, if it has one: `nodeName` becomes `COPYSET_NODE_NAME`. */
export function variableOf(name: OptionName): string | undefined {
  return withVariable.has(name) ? asVariable(name) : undefined;
}

/** Spells an option as a variable, whether or not it has one. */
export function asVariable(name: OptionName): string {
  return variablePrefix + flagOf(name).slice(2).replaceAll('-', '_').toUpperCase();
}
