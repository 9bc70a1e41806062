/**
 * Which attempt of a call a request is. A client that gets no answer sends its request again, and the first one may
 * still arrive later. The AWS SDKs describe that in two headers: `amz-sdk-invocation-id` is the same in all attempts,
 * and `amz-sdk-request` contains `attempt=NUMBER`.
 */
export type Attempt = {
  readonly id: string;
  /** From 1. */
  readonly number: number;
};

export function attemptHeaders({ id, number }: Attempt): readonly (readonly [name: string, value: string])[] {
  return [
    ['amz-sdk-invocation-id', id],
    ['amz-sdk-request', `attempt=${number}`],
  ];
}

/** Undefined if the client does not say it clearly. `all` returns the values of a header. */
export function readAttempt(headers: { all(name: string): readonly string[] }): Attempt | undefined {
  if (headers.all('amz-sdk-request').length === 0) return undefined;
  const [id, request] = ['amz-sdk-invocation-id', 'amz-sdk-request'].map((name) => headers.all(name).join());
  const number = /\battempt=(\d{1,6})\b/.exec(request ?? '')?.[1];
  return id && /^[\w-]{1,64}$/.test(id) && number ? { id, number: Number(number) } : undefined;
}
