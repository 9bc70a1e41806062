/** Identifies and authorizes callers of the admin API. `admin-service` implements these types for access keys. */

import type { IncomingMessage } from 'node:http';
import type { CallOptions } from '../../base/async/abort.ts';
import type { RightsIn } from './bucket-rights.ts';
import type { Input, OperationName } from './operations.ts';

/** Identifies the sender of a request, without trusting it yet. */
export type Gate = (request: IncomingMessage) => Caller;

export type Caller = {
  /** For the audit log: the access key id that the request names, `anonymous`, or `operator` on the socket. */
  readonly who: string;
  /** For the audit log: the IP address of the client, or `socket`. */
  readonly source: string;
  /** Checks the credentials before the body is read. Rejects with `access.denied` or `request.invalid`. */
  authenticate(options: CallOptions): Promise<Authenticated>;
};

export type Authenticated = {
  readonly authorize: Authorize;
  /** Returns what the caller may see of a reply or a streamed item, or undefined. By default it sees everything. */
  readonly show?: (name: OperationName, reply: unknown, options: CallOptions) => Promise<unknown>;
  readonly rightsIn?: RightsIn;
};

/** `bodySha256` is the hash of the input as it was sent, in hex. */
export type AdminCall = { readonly name: OperationName; readonly input: Input; readonly bodySha256: string };

/** Resolves with the input to use, which may be narrower than the given one. Rejects with `access.denied`. */
export type Authorize = (call: AdminCall, options: CallOptions) => Promise<Input>;

/** A user who can open the Unix socket can also read the root key, so calls on the socket need no authorization. */
export const operator: Caller = {
  who: 'operator',
  source: 'socket',
  authenticate: async () => ({ authorize: async (call) => call.input }),
};
