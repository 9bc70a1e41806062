/** The options that both servers and commands have. */
import { path } from '../../base/config/value.ts';
import { scoped } from './scope.ts';
import { regionName } from './values.ts';

export const sharedOptions = {
  dir: scoped('machine').option(path, './copyset-data', 'data directory; commands also find that of /etc/copyset.yaml'),
  region: scoped('site').option(
    regionName,
    'us-east-1',
    'region that `serve` reports to clients, or that other commands sign requests for',
  ),
  backupKeyFile: scoped('file').optional(
    path,
    'file with the key that encrypts the backups; `copyset backup create-key` makes one',
  ),
};

/** This file in the data directory is the configuration that `node init` and `node join` write. */
export const nodeConfigName = 'node.yaml';
