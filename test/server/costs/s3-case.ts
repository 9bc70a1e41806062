/** Takes the method and the subresource of a request from the table of S3 operations. */
import { operations } from '../../../src/api/s3/operations/operations.ts';
import { present } from '../../../src/base/assert.ts';
import { sha256Hex } from '../../support/s3-signer.ts';
import { type Case, type Exchange, prepareExchange } from './case.ts';
import type { World } from './world.ts';

export type Details = Partial<Exchange>;

/** By default, the request concerns the deep bucket or the huge object. */
export function s3Request({ bucket }: World, name: string, details: Details): Exchange {
  const operation = operations.find((each) => each.name === name);
  const { method, level, when, batchOf } = present(operation, `the operation ${name}`);
  const path = { service: '/', bucket: `/${bucket}`, object: `/${bucket}/a-huge` }[level];
  const selectors = Object.entries(when?.query ?? {}).map(([key, value]) => [key, value === true ? '' : value]);
  const query = { ...Object.fromEntries(selectors), ...details.query };
  const signed = batchOf && { payload: sha256Hex(details.body ?? '') };
  return { method, path, status: method === 'DELETE' ? 204 : 200, ...signed, ...details, query };
}

export function askS3(world: World, name: string, details: Details): Promise<string> {
  return world.tenant.ask(s3Request(world, name, details));
}

export type Describe = (world: World) => Details | Promise<Details>;

export function s3Case(operation: string, describe: Describe = () => ({}), variant?: string): Case {
  const prepare = async (world: World) =>
    prepareExchange(world, operation, s3Request(world, operation, await describe(world)));
  return { operation, variant, prepare };
}
