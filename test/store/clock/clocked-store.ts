/** A store whose clock can be set by a test, and clients with the same or a wrong clock. */

import { hourMs } from '../../../src/base/units.ts';
import { amzDate } from '../../../src/contracts/s3/sigv4/canonical.ts';
import { S3Client } from '../../support/client.ts';
import { type DevProcess, startDev } from '../../support/dev-process.ts';
import { RawConnection, type RawResponse } from '../../support/raw-http.ts';
import { presign, sha256Hex, sign } from '../../support/s3-signer.ts';
import { WallClock } from './wall-clock.ts';

/** A URL that is valid for 15 minutes, and the clock's offset when it was signed. */
export type SignedUrl = { readonly url: string; readonly aheadHours: number };

/** A PUT whose body was sent only in part. */
export type UnfinishedPut = { finish(): Promise<RawResponse> };

export class ClockedStore {
  readonly dev: DevProcess;
  readonly clock: WallClock;

  private constructor(dev: DevProcess, clock: WallClock) {
    this.dev = dev;
    this.clock = clock;
  }

  static async start(folder: string, clock = new WallClock()): Promise<ClockedStore> {
    return new ClockedStore(await startDev(folder, '--block-bytes', '1MiB'), clock);
  }

  /** A client whose clock differs from the store's by this many hours. */
  client(aheadHours = 0): S3Client {
    return new S3Client({ ...this.dev.ready, wallMs: () => Date.now() + aheadHours * hourMs });
  }

  signUrl(target: string): SignedUrl {
    const { ready } = this.dev;
    const signed = presign(
      ready,
      { ...this.#unsigned('GET', target), payload: 'UNSIGNED-PAYLOAD' },
      { expires: '900' },
    );
    return { url: ready.endpoint + signed.target, aheadHours: this.clock.aheadHours };
  }

  async beginPut(target: string, body: Uint8Array, firstBytes: number): Promise<UnfinishedPut> {
    const connection = await RawConnection.open(Number(new URL(this.dev.ready.endpoint).port));
    const unsigned = this.#unsigned('PUT', target);
    const headers = [...unsigned.headers, ['content-length', String(body.byteLength)]] as const;
    const signed = sign(this.dev.ready, { ...unsigned, headers, payload: sha256Hex(body) });
    connection.sendHead('PUT', target, signed.headers);
    connection.send(body.subarray(0, firstBytes));
    const finish = async () => {
      connection.send(body.subarray(firstBytes));
      const answer = await connection.receive('PUT');
      connection.end();
      return answer;
    };
    return { finish };
  }

  #unsigned(method: string, target: string) {
    const { host } = new URL(this.dev.ready.endpoint);
    return { method, target, headers: [['host', host]] as const, amzDate: amzDate(Date.now()) };
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.dev[Symbol.asyncDispose]();
  }
}
