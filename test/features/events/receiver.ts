/** A receiver of events. It verifies their signatures with the reference library of Standard Webhooks. */
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import type { Event, QueueConfiguration } from '@aws-sdk/client-s3';
import { Webhook } from 'standardwebhooks';

export type S3Event = {
  readonly eventName: string;
  readonly userIdentity: { readonly principalId: string };
  readonly s3: {
    readonly bucket: { readonly name: string };
    readonly object: { readonly key: string; readonly versionId?: string; readonly sequencer: string };
  };
};

export const hookArn = 'arn:aws:sqs:::webhook/hook';
const allEvents: Event[] = [
  's3:ObjectCreated:*',
  's3:ObjectRemoved:*',
  's3:LifecycleExpiration:*',
  's3:ObjectTagging:*',
  's3:ObjectAcl:Put',
];

/** The input of PutBucketNotificationConfiguration. By default, all events go to the webhook `hook`. */
export function notifying(Bucket: string, ...rules: readonly Partial<QueueConfiguration>[]) {
  const QueueConfigurations = (rules.length === 0 ? [{}] : rules).map((rule) => ({
    QueueArn: hookArn,
    Events: allEvents,
    ...rule,
  }));
  return { Bucket, NotificationConfiguration: { QueueConfigurations } };
}

export class Receiver {
  /** The accepted events, the other accepted messages, and all requests. */
  readonly events: S3Event[] = [];
  readonly others: unknown[] = [];
  readonly requests: Pick<IncomingMessage, 'url' | 'headers'>[] = [];
  secret = `whsec_${randomBytes(32).toString('base64')}`;
  statusFor: (event: S3Event | undefined) => number = () => 204;
  #port = 0;
  #secrets = '';
  readonly #server = createServer((request, response) => {
    this.#receive(request).then(
      (status) => response.writeHead(status, { location: '/elsewhere' }).end(),
      () => response.writeHead(401).end(),
    );
  });

  static async start(): Promise<Receiver> {
    const receiver = new Receiver();
    receiver.#secrets = await mkdtemp(join(tmpdir(), 'copyset-webhooks-'));
    await writeFile(join(receiver.#secrets, 'hook'), `${receiver.secret}\n`);
    await receiver.listen();
    return receiver;
  }

  /** The options that make a server send events here. */
  get settings() {
    return { webhooks: `hook=http://me:p%40ss@127.0.0.1:${this.#port}/events?token=1`, webhookSecrets: this.#secrets };
  }

  /** For example `ObjectCreated:Put a/b`. */
  get lines(): string[] {
    return this.events.map(({ eventName, s3 }) => `${eventName} ${s3.object.key}`);
  }

  async listen(): Promise<void> {
    await once(this.#server.listen(this.#port, '127.0.0.1'), 'listening');
    this.#port = (this.#server.address() as AddressInfo).port;
  }

  /** Resets all connections, as the death of the process would. Requests that were being read are lost. */
  async kill(): Promise<void> {
    const closed = new Promise((resolve) => this.#server.close(resolve));
    this.#server.closeAllConnections();
    await closed;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.kill();
    await rm(this.#secrets, { recursive: true });
  }

  async #receive(request: IncomingMessage): Promise<number> {
    const { url, headers } = request;
    this.requests.push({ url, headers });
    const message = new Webhook(this.secret).verify(await text(request), headers as Record<string, string>);
    const [event] = (message as { Records?: S3Event[] }).Records ?? [];
    const status = this.statusFor(event);
    if (status < 300) (event === undefined ? this.others : this.events).push((event ?? message) as S3Event);
    return status;
  }
}
