/** What the admin operations and the status of the sites use. */

import type { Host } from '../../../api/admin/feature.ts';
import type { Arbiter } from '../../../store/startup/catalog/arbiter.ts';
import type { Sites } from '../start-sites.ts';

export type AdminParts = Pick<Host, 'storage' | 'jobs'> & {
  readonly sites: Sites;
  readonly arbiter: Arbiter | undefined;
};
