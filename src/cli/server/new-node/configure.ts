/** Writes the configuration of a new node to `node.yaml` in its data directory. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseDocument } from 'yaml';
import { verifyChecksumLine, withChecksumLine } from '../../../base/config/checksum-line.ts';
import { readConfigFile } from '../../../base/config/file.ts';
import { flagOf, keyOf, type Option, variableOf } from '../../../base/config/option.ts';
import { CopysetError } from '../../../base/errors.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import { nodeConfigName } from '../../../contracts/options/shared.ts';
import { managedCatalog } from '../../../contracts/options/values.ts';
import type { InheritedValues } from '../../../server/options/site-settings.ts';
import { serverOptionNames, serverTable } from '../../../server/options/table.ts';
import { placeMetrics } from '../../../store/offline/node-setup.ts';
import { replacePrivateFile } from '../../../store/startup/secret-files.ts';
import { type Call, type KeptOptionName, keptOptionNames } from '../options.ts';

type OptionName = keyof typeof serverTable;
type Given = Pick<Call<KeptOptionName>, 'options' | 'origins'>;

const firstText = `# \`copyset serve\` reads this file. Flags, variables and the file of --config take precedence.
catalog: ${managedCatalog}
`;

const print = (name: OptionName, value: unknown) => (serverTable[name] as Option).type.print(value);

export function isInNoFile(name: OptionName, origin: string): boolean {
  return [flagOf(serverTable, name), variableOf(serverTable, name)].includes(origin);
}

/** The options that are in no file yet. */
export function chosen({ options, origins }: Given): Map<OptionName, unknown> {
  const names = keptOptionNames.filter((name) => isInNoFile(name, origins[name]));
  return new Map<OptionName, unknown>([
    ['catalog', managedCatalog],
    ...names.map((name) => [name, options[name]] as const),
  ]);
}

/** Rejects if the file `config` would silently override one of these options when the server starts. */
export async function checkConfiguration(given: Given, config: string | undefined): Promise<void> {
  const file = config === undefined ? undefined : await readConfigFile(serverTable, config, serverOptionNames);
  for (const [name, value] of chosen(given)) {
    const entry = file?.entries.get(name);
    if (entry === undefined || print(name, entry.value) === print(name, value)) continue;
    const key = keyOf(serverTable, name);
    const problem = `${config}:${entry.line} sets \`${key}\`, which would override ${print(name, value)}`;
    throw new CopysetError('request.invalid', `${problem}. Remove it from that file`);
  }
}

/** Keeps what an earlier command or the operator has written there, unless a flag replaces it. */
export async function writeConfiguration(
  directory: string,
  given: Given,
  place: Parameters<typeof placeMetrics>[0],
  inherited: InheritedValues = {},
): Promise<void> {
  const { options, origins } = given;
  const values = chosen(given);
  if (origins.listen === 'default') values.set('listen', options.listen);
  const metricsListen = origins.metricsListen === 'default' ? await placeMetrics(place, options) : undefined;
  if (metricsListen !== undefined) values.set('metricsListen', metricsListen);
  const path = join(directory, nodeConfigName);
  const document = parseDocument(verifyChecksumLine(existsSync(path) ? await readTextFile(path) : firstText, path));
  for (const [name, value] of values) document.set(keyOf(serverTable, name), print(name, value));
  // `print` would leave out the passwords in URLs.
  for (const [name, value] of Object.entries(inherited) as [OptionName, unknown][])
    document.set(keyOf(serverTable, name), typeof value === 'number' ? print(name, value) : value);
  await replacePrivateFile(directory, nodeConfigName, withChecksumLine(document.toString({ lineWidth: 0 })));
}
