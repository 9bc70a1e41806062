/** The state of event notifications, as `status` reports it. */

export type WebhookStatus = {
  readonly name: string;
  /** The events that the webhook has not accepted yet. The count can be half a minute old. */
  readonly waiting: number;
  /** How long the oldest of them has waited. */
  readonly delayMs: number;
  /** Why they wait. */
  readonly error?: string | undefined;
  /** The number of events that were ever dropped. */
  readonly dropped: number;
  /** The times of the first and the last dropped event. It is set for a day after events were dropped. */
  readonly gap?: { readonly fromMs: number; readonly toMs: number } | undefined;
};
