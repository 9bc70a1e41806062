/** The headers that say when a lifecycle rule removes an object or an upload. */
import type { Expiring } from '../../../store/object/store.ts';
import { httpTime } from './values.ts';

export function expirationHeaders({ expiration }: Expiring): Readonly<Record<string, string>> {
  if (expiration === undefined) return {};
  const { atMs, ruleId } = expiration;
  return { 'x-amz-expiration': `expiry-date="${httpTime(atMs)}", rule-id="${encodeURIComponent(ruleId)}"` };
}

export function abortHeaders({ expiration }: Expiring): Readonly<Record<string, string>> {
  if (expiration === undefined) return {};
  const { atMs, ruleId } = expiration;
  return { 'x-amz-abort-date': httpTime(atMs), 'x-amz-abort-rule-id': encodeURIComponent(ruleId) };
}
