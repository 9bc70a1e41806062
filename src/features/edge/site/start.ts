/** Plugs the site's side of its edges into a server. The edges call the listener that other sites call, too. */

import { systemClock } from '../../../base/clock.ts';
import type { EdgeService } from '../../../contracts/admin/edge-service.ts';
import type { Feature, Host } from '../../../store/admin/feature.ts';
import type { SharedListener } from '../../sites/start.ts';
import { warnAboutEdge } from './edge-issues.ts';
import { Edges } from './edges.ts';
import { warnAboutPins } from './pin-status.ts';

/** The listener needs the edges before it opens, so the start of the sites calls this function. */
export function createEdges({ storage, dataKey, account, metrics }: Host, listener: SharedListener): Edges {
  const sentToEdges = metrics.counter(
    'copyset_edge_sent_bytes_total',
    'Bytes that this node has sent to the edge: blocks, listings and forwarded answers.',
  );
  return new Edges({ ...listener, context: storage.context, clock: systemClock, dataKey, account, sentToEdges });
}

/** Returns the admin operations for the edges, and their part of `status`. */
export function reportEdges(edges: Edges): Feature<EdgeService> {
  return {
    service: edges.service,
    report: async (_buckets, options) => {
      const statuses = await edges.status(options);
      return {
        fields: { edges: statuses },
        issues: [...statuses.flatMap(warnAboutPins), ...statuses.flatMap(warnAboutEdge)],
      };
    },
  };
}
