/** The part of the table of options (options.ts) that most commands share. */
import { option, optional } from './option.ts';
import { anyText, list, path, switchValue } from './value.ts';

export const generalOptions = {
  dir: option(path, './copyset-data', 'data directory; commands also find that of /etc/copyset.yaml'),
  config: optional(path, 'configuration file of the server (YAML); other commands find its store with it'),
  adminUrl: option(
    list(anyText('URL')),
    [],
    'admin API of a server, or of several nodes, instead of --dir; signs with AWS_ACCESS_KEY_ID and its secret',
  ),
  json: option(switchValue, false, 'print JSON lines; this is the default in pipes'),
  details: option(switchValue, false, 'show all details'),
  origin: option(switchValue, false, 'show the source of each value'),
  dryRun: option(switchValue, false, 'show what would be done, without changing anything'),
  yes: {
    ...option(switchValue, false, 'go ahead without a question or a preview; this never implies --force'),
    short: 'y',
  },
  force: option(switchValue, false, 'copy what looks unchanged, too; or override a refusal that names this flag'),
};
