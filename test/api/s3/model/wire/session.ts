/** Sends signed requests one by one over the same connection, as raw bytes. */
import type { RawConnection, RawResponse } from '../../../../support/raw-http.ts';
import type { Ask, TestS3Api } from '../../../../support/s3-api.ts';

export class Session {
  readonly #server: TestS3Api;
  #connection: RawConnection | undefined;

  constructor(server: TestS3Api) {
    this.#server = server;
  }

  async ask(ask: Ask): Promise<RawResponse> {
    this.#connection ??= await this.#server.connect();
    const connection = this.#connection;
    connection.sendHead(ask.method, ask.target, this.#server.sign(ask).headers);
    if (ask.body !== undefined) connection.send(ask.body);
    const response = await connection.receive(ask.method);
    if (response.headers.get('connection') === 'close') this.end();
    return response;
  }

  end(): void {
    this.#connection?.end();
    this.#connection = undefined;
  }
}
