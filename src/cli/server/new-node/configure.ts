/** Writes the configuration of a new node to `node.yaml` in its data directory. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { parseDocument } from 'yaml';
import { verifyChecksumLine, withChecksumLine } from '../../../base/config/checksum-line.ts';
import { readConfigFile } from '../../../base/config/file.ts';
import { type KeptOptionName, keptOptionNames, nodeConfigName } from '../../../base/config/node-file.ts';
import type { Option } from '../../../base/config/option.ts';
import { flagOf, keyOf, type OptionName, options as table } from '../../../base/config/options.ts';
import { serverOptionNames } from '../../../server/options/table.ts';
import type { InheritedValues } from '../../../server/options/site-settings.ts';
import { managedCatalog } from '../../../base/config/value.ts';
import { variableOf } from '../../../base/config/variables.ts';
import { CopysetError } from '../../../base/errors.ts';
import { readTextFile } from '../../../base/text/text-file.ts';
import type { Call } from '../../../clients/terminal/command.ts';
import { placeMetrics } from '../../../store/offline/node-setup.ts';
import { replacePrivateFile } from '../../../store/startup/secret-files.ts';

type Given = Pick<Call<KeptOptionName>, 'options' | 'origins'>;

const firstText = `# \`copyset serve\` reads this file. Flags, variables and the file of --config take precedence.
catalog: ${managedCatalog}
`;

const print = (name: OptionName, value: unknown) => (table[name] as Option).type.print(value);

export function isInNoFile(name: OptionName, origin: string): boolean {
  return [flagOf(name), variableOf(name)].includes(origin);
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
  const file = config === undefined ? undefined : await readConfigFile(config, serverOptionNames);
  for (const [name, value] of chosen(given)) {
    const entry = file?.entries.get(name);
    if (entry === undefined || print(name, entry.value) === print(name, value)) continue;
    const problem = `${config}:${entry.line} sets \`${keyOf(name)}\`, which would override ${print(name, value)}`;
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
  for (const [name, value] of values) document.set(keyOf(name), print(name, value));
  // `print` would leave out the passwords in URLs.
  for (const [name, value] of Object.entries(inherited) as [OptionName, unknown][])
    document.set(keyOf(name), typeof value === 'number' ? print(name, value) : value);
  await replacePrivateFile(directory, nodeConfigName, withChecksumLine(document.toString({ lineWidth: 0 })));
}
