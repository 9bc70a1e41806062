/**
 * Assembles the options of a server, each of which is declared beside its subject. `dev`, `serve` and `startServer`
 * accept all of them. The everyday commands load this file, so it and those declarations import no other code of the
 * server.
 */

import { adminOptions } from '../../api/admin/options.ts';
import { openidOptions } from '../../api/openid/options.ts';
import { s3ApiOptions } from '../../api/s3/options.ts';
import type { Values } from '../../base/config/option.ts';
import { namesOf } from '../../base/config/option.ts';
import { byTopic } from '../../contracts/options/topics.ts';
import { backupOptions } from '../../features/backup/options.ts';
import { edgeOptions } from '../../features/edge/options.ts';
import { eventOptions } from '../../features/events/options.ts';
import { hubOptions } from '../../features/hub/options.ts';
import { siteOptions } from '../../features/sites/options.ts';
import { storeOptions } from '../../store/startup/options.ts';
import { processOptions } from './options.ts';

export const serverTable = {
  ...s3ApiOptions,
  ...adminOptions,
  ...storeOptions,
  ...openidOptions,
  ...siteOptions,
  ...backupOptions,
  ...eventOptions,
  ...hubOptions,
  ...processOptions,
};

/** An edge has options of its own, and some of those of a server. */
export const edgeTable = { ...serverTable, ...edgeOptions };

export type ServerValues = Values<typeof serverTable>;

export const serverOptionNames = [...byTopic(serverTable, namesOf(serverTable)).values()].flat();
