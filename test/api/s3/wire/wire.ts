/** Creates valid and malformed requests as bytes. */

import type { S3Code } from '../../../../src/api/s3/errors.ts';
import { systemClock } from '../../../../src/base/clock.ts';
import { amzDate } from '../../../../src/contracts/s3/sigv4/canonical.ts';
import type { AccessKey } from '../../../../src/store/access/credentials.ts';
import { type HeaderList, type Presigned, presign, type Signed, sign } from '../../../support/s3-signer.ts';
import type { Draft } from './draft.ts';

export type Wire = {
  readonly method: string;
  readonly target: string;
  readonly headers: HeaderList;
  readonly body: Buffer;
  /** Replaces everything else. */
  readonly raw?: Buffer;
  /** Closes the sending side after the request. */
  readonly halfClose?: boolean;
};

/** A malformed request and the expected error. */
export type Defect = {
  readonly name: string;
  readonly code: S3Code;
  /** Has a wrong checksum in the head. This is no error if the checksum describes the object and not the body. */
  readonly isHeadChecksum?: boolean;
  readonly wire: (draft: Draft, signer: Signer) => Wire;
};

type Signing = { readonly key?: AccessKey; readonly atMs?: number; readonly amzDate?: string };

export const minuteMs = 60_000;

/** Signs requests for one store. */
export class Signer {
  readonly key: AccessKey;
  readonly host = ['host', 'wire.test'] as const;

  constructor(key: AccessKey) {
    this.key = key;
  }

  /** A time relative to now, in milliseconds since the epoch. */
  in(ms: number): number {
    return systemClock.wallMs() + ms;
  }

  signed(draft: Draft, signing: Signing = {}): Wire & { readonly seed: Signed['seed'] } {
    const { method, target, body } = draft;
    const { headers, seed } = sign(signing.key ?? this.key, this.#unsigned(draft, signing));
    return { method, target, headers, body, seed };
  }

  presigned(draft: Draft, options: Signing & Parameters<typeof presign>[2] = {}): Wire & Pick<Presigned, 'seed'> {
    const unsigned = { ...this.#unsigned(draft, options), payload: 'UNSIGNED-PAYLOAD' };
    const { target, headers, seed } = presign(options.key ?? this.key, unsigned, options);
    return { method: draft.method, target, headers, body: draft.body, seed };
  }

  #unsigned({ method, target, headers, payload }: Draft, { atMs, amzDate: date }: Signing) {
    const signedAt = date ?? amzDate(atMs ?? systemClock.wallMs());
    return { method, target, headers: [this.host, ...headers], payload, amzDate: signedAt };
  }
}

export function bytesOf({ method, target, headers, body, raw }: Wire): Buffer {
  if (raw !== undefined) return raw;
  const lines = [`${method} ${target} HTTP/1.1`, ...headers.map(([name, value]) => `${name}: ${value}`), '', ''];
  return Buffer.concat([Buffer.from(lines.join('\r\n'), 'latin1'), body]);
}

/** Changes one header, or removes it if `edit` returns undefined. */
export function withHeader(wire: Wire, name: string, edit: (value: string) => string | undefined): Wire {
  const headers = wire.headers.flatMap(([each, value]) => {
    if (each.toLowerCase() !== name) return [[each, value] as const];
    const edited = edit(value);
    return edited === undefined ? [] : [[each, edited] as const];
  });
  return { ...wire, headers };
}

export function without(wire: Wire, name: string): Wire {
  return withHeader(wire, name, () => undefined);
}

export function plusHeaders(wire: Wire, ...more: HeaderList): Wire {
  return { ...wire, headers: [...wire.headers, ...more] };
}

/** Replaces the last hexadecimal digit by another one. */
export function otherLastDigit(text: string): string {
  return text.replace(/.$/, (digit) => (digit === '0' ? '1' : '0'));
}
