/** The metrics of event notifications. They come from the catalog, so all nodes report the same values. */

import type { WebhookStatus } from '../../contracts/admin/webhook-status.ts';
import type { StatusGauge } from '../../store/admin/feature.ts';

export function defineWebhooks(gauge: StatusGauge): void {
  const each = (name: string, help: string, read: (webhook: WebhookStatus) => number) =>
    gauge(`copyset_webhook_${name}`, help, ({ webhooks = [] }) =>
      webhooks.map((webhook) => ({ value: read(webhook), labels: { webhook: webhook.name } })),
    );
  each('waiting_events', 'Events that the webhook has not accepted yet.', ({ waiting }) => waiting);
  each('delay_seconds', 'How long the oldest of those events has waited.', ({ delayMs }) => delayMs / 1000);
  each('dropped_events', 'Events that were ever dropped before the webhook accepted them.', ({ dropped }) => dropped);
}
