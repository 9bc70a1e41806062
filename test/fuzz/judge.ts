/** Parses HTTP with Node's own parser, which is independent of the code that writes our responses. */
import { createRequire } from 'node:module';

type Parser = {
  initialize(type: number, resource: object, maxHeadBytes: number): void;
  execute(bytes: Buffer): number | Error;
  [callback: number]: unknown;
};

type Callback = 'kOnMessageBegin' | 'kOnHeaders' | 'kOnHeadersComplete' | 'kOnBody' | 'kOnMessageComplete';

/** `node:http` has no way to parse a recorded stream, or to say what followed the last message. */
const { HTTPParser, methods } = createRequire(import.meta.url)('node:_http_common') as {
  readonly HTTPParser: (new () => Parser) & Readonly<Record<Callback | 'REQUEST' | 'RESPONSE', number>>;
  readonly methods: readonly string[];
};

export type Message = {
  readonly method: string;
  readonly status: number;
  /** Names alternate with their values. */
  readonly headers: readonly string[];
  readonly keepsAlive: boolean;
  body: string;
  isComplete: boolean;
};

export type Stream = {
  /** The messages whose heads are complete. */
  readonly messages: readonly Message[];
  /** Whether the bytes end within a message. */
  readonly isCutOff: boolean;
  /** Why the bytes after these messages are not valid HTTP. */
  readonly error: string | undefined;
};

export function parseRequests(bytes: Buffer): Stream {
  return parse(HTTPParser.REQUEST, bytes, () => false);
}

/** Omits interim responses. The requests are needed because the response to HEAD has a length but no body. */
export function parseResponses(bytes: Buffer, requests: readonly Message[]): Stream {
  return parse(HTTPParser.RESPONSE, bytes, (index) => requests[index]?.method === 'HEAD');
}

function parse(type: number, bytes: Buffer, hasNoBody: (index: number) => boolean): Stream {
  const parser = new HTTPParser();
  parser.initialize(type, {}, 64 * 1024);
  const messages: Message[] = [];
  let current: Message | undefined;
  let earlierHeaders: string[] = [];
  let isCutOff = false;
  parser[HTTPParser.kOnMessageBegin] = () => {
    isCutOff = true;
    earlierHeaders = [];
  };
  parser[HTTPParser.kOnHeaders] = (headers: readonly string[]) => void earlierHeaders.push(...headers);
  parser[HTTPParser.kOnHeadersComplete] = (...head: unknown[]) => {
    const [, , headers = earlierHeaders, method, , status = 0, , , keepsAlive] = head as HeadArguments;
    current = { method: methods[method] ?? '', status, headers, keepsAlive, body: '', isComplete: false };
    if (status === 100) return 0;
    return hasNoBody(messages.push(current) - 1) ? 1 : 0;
  };
  parser[HTTPParser.kOnBody] = (piece: Buffer) => {
    if (current !== undefined) current.body += piece.toString('latin1');
  };
  parser[HTTPParser.kOnMessageComplete] = () => {
    isCutOff = false;
    if (current !== undefined) current.isComplete = true;
  };
  const result = parser.execute(bytes);
  if (result instanceof Error) return { messages, isCutOff, error: String(Reflect.get(result, 'reason')) };
  return { messages, isCutOff, error: result < bytes.byteLength ? 'Bytes follow an upgrade' : undefined };
}

type HeadArguments = [
  major: number,
  minor: number,
  headers: string[] | undefined,
  method: number,
  target: string,
  status: number | undefined,
  reason: string,
  isUpgrade: boolean,
  keepsAlive: boolean,
];
