/**
 * The caller's side of `node invite`. It needs the site key, so only a user who can read a data directory can invite.
 */
import type { CallOptions } from '../../base/async/abort.ts';
import { CopysetError, isCopysetError } from '../../base/errors.ts';
import { inviteCall } from '../managed-etcd/admission/calls.ts';
import type { Invited } from '../managed-etcd/admission/invitation.ts';
import { refuseFormerNode } from '../managed-etcd/former-node.ts';
import { callNode, siteEntrance } from '../managed-etcd/site-calls.ts';
import { readSiteFile } from '../startup/site/site-file.ts';
import { readSiteKey } from '../startup/site/site-key.ts';

/** Rejects with `not_serving` unless the node of this data directory is running. */
export async function requestInvitation(directory: string, call: CallOptions): Promise<Invited> {
  const { name, address } = (await readSiteFile(directory)).self;
  try {
    return await callNode({ ...siteEntrance(await readSiteKey(directory)), address }, inviteCall, undefined, call);
  } catch (cause) {
    if (!isCopysetError(cause, 'node.unreachable')) throw cause;
    await refuseFormerNode(directory, 'To add a node, start it with the same catalog and root key');
    const advice = 'Start it, or run this command on another node';
    throw new CopysetError('not_serving', `Node ${name} does not answer at ${address}. ${advice}`, { cause });
  }
}
