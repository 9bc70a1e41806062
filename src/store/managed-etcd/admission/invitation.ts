/**
 * Prints and parses invitations.
 *
 * An invitation lets any number of machines join a site for an hour. Its key is the pre-shared key of a TLS connection,
 * so it also proves to the new node that it has reached the right site.
 */
import { hex } from '../../../base/bytes.ts';
import { maxNodeSkewMs, systemClock } from '../../../base/clock.ts';
import { printChecked, readChecked } from '../../../base/encryption/checked-text.ts';
import { CopysetError } from '../../../base/errors.ts';
import { systemRandom } from '../../../base/random.ts';
import { bytesField, defineRecord, listField, type RecordOf, required, textField } from '../../catalog/codec.ts';
import type { SiteRecord } from '../../catalog/records/site.ts';
import { invitationSecret } from '../../startup/site/site-key.ts';

const fields = {
  secret: required(1, bytesField),
  /** The node ports of a few nodes. */
  addresses: required(2, listField(textField)),
};

export type Invitation = RecordOf<typeof fields>;
export type RecordedInvitation = NonNullable<SiteRecord['invitation']>;
/** `expiresAtMs` is by the site's clock. */
export type Invited = { readonly invitation: string; readonly expiresAtMs: number };

/** The TLS identity with which the holder of an invitation calls a node port. */
export const invitationIdentity = 'copyset-invitation';
export const howToInvite = 'Run `copyset node invite` on a node of the site to get a new one';

const codec = defineRecord('node invitation', 1, fields);
const prefix = 'copyset-node-';
const lifetimeMs = 3_600_000;
const maxAddresses = 3;

export function newInvitation(): RecordedInvitation {
  return { id: hex(systemRandom.bytes(16)), expiresAtMs: Math.round(systemClock.wallMs()) + lifetimeMs };
}

/** An invitation from a clock that was far ahead counts as expired, because it would otherwise last for years. */
export function hasExpired({ expiresAtMs }: RecordedInvitation, nowMs: number): boolean {
  return nowMs >= expiresAtMs || expiresAtMs - nowMs > lifetimeMs + maxNodeSkewMs;
}

export function printInvitation(recorded: RecordedInvitation, siteKey: string, addresses: readonly string[]): Invited {
  const secret = invitationSecret(siteKey, recorded.id);
  const bytes = codec.encode({ secret, addresses: [...new Set(addresses)].slice(0, maxAddresses) });
  return { invitation: printChecked(prefix, bytes), expiresAtMs: recorded.expiresAtMs };
}

/** Throws `request.invalid` if the text is damaged. */
export function parseInvitation(text: string): Invitation {
  const bytes = readChecked(prefix, text);
  if (bytes !== undefined) return codec.decode(bytes);
  throw new CopysetError(
    'request.invalid',
    'This is not a complete invitation for a node. Copy the whole word that `copyset node init` or ' +
      `\`copyset node invite\` prints, from "${prefix}" on`,
  );
}
