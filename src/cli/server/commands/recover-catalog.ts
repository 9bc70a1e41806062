/** `copyset catalog recover` changes nothing. Each step that it names is a command of its own. */
import { resolve } from 'node:path';
import { CopysetError } from '../../../base/errors.ts';
import { hasPassword } from '../../../base/text/without-passwords.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { countDevSites, devSiteDirectory, devSiteNames } from '../../../contracts/admin/dev-site.ts';
import { isAtEdge } from '../../common/at-edge.ts';
import { storeFlags } from '../../common/connect-admin.ts';
import { type Advice, adviseRecovery, type Step } from '../doctor/recovery-advice.ts';
import { defineCommand } from '../options.ts';

export const catalogRecover = defineCommand({
  name: 'catalog recover',
  text: 'find out what is wrong with the catalog, and name the next step; changes nothing',
  arguments: [],
  options: ['dir', 'catalog', 'json'],
  fromServerFile: ['catalog'],
  run: async ({ options, origins }, context) => {
    const { dir, catalog } = options;
    if (isAtEdge(dir, context))
      throw new CopysetError('request.invalid', `${dir} belongs to an edge. Run this command in its site`);
    const { examineCatalog } = await import('../../../store/offline/examine-catalog.ts');
    const isRemote = context.adminUrls.length > 0;
    const catalogFlags = origins.catalog === '--catalog' ? ['--catalog', printableUrl(catalog)] : [];
    const advise = async (path: string, flags: readonly string[]) => {
      const local = isRemote ? undefined : { directory: resolve(path), catalog };
      const found = await examineCatalog(context.connect(path), local);
      return { state: found.state, ...adviseRecovery(found, { flags, catalogFlags }) };
    };
    // Each site of a development group has its own catalog.
    const sites = devSiteNames.slice(0, isRemote ? 0 : countDevSites(dir)).map((name) => devSiteDirectory(dir, name));
    const ofSites = await Promise.all(sites.map((path) => advise(path, ['--dir', path])));
    const advice =
      ofSites.find(({ state }) => state !== 'healthy' && state !== 'stopped') ??
      ofSites.find(({ state }) => state === 'stopped') ??
      ofSites[0] ??
      (await advise(dir, storeFlags({ options, origins })));
    context.output.value(advice, () => describe(advice));
    return advice.state === 'healthy' ? exitCodes.ok : exitCodes.notMet;
  },
});

/** A URL with a password becomes a placeholder. */
function printableUrl(url = ''): string {
  return hasPassword(url) ? 'DATABASE_URL' : url;
}

function describe({ message, steps }: Advice): string {
  return [`${message}\n`, ...steps.map(describeStep)].join('\n');
}

function describeStep({ text, loses, command }: Step): string {
  const loss = loses === undefined ? '' : `This can lose ${loses}.\n`;
  return `${text}\n${loss}${command === undefined ? '' : `  ${command}\n`}`;
}
