/** The lines of `status` about event notifications. */

import { counted } from '../../base/counted.ts';
import type { WebhookStatus } from '../../clients/admin/webhook-status.ts';
import { printDuration } from '../../clients/terminal/print.ts';

export function printWebhooks(webhooks: readonly WebhookStatus[] = []): string {
  return webhooks.map((webhook) => `Webhook ${webhook.name}: ${describe(webhook)}\n`).join('');
}

function describe({ waiting, delayMs, error, dropped }: WebhookStatus): string {
  const queue = `${counted(waiting, 'event waits', 'events wait')}, the oldest for ${printDuration(delayMs)}`;
  const loss = dropped === 0 ? '' : `; it has missed ${counted(dropped, 'event')}`;
  return `${waiting === 0 ? 'no events wait' : queue}${error === undefined ? '' : ` (${error})`}${loss}`;
}
