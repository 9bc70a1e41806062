/** The form of the tables of cases, and a shorthand for each interface. */
import type { Locator, Page } from 'playwright-core';
import type { AdminClient } from '../../src/clients/admin/client.ts';
import type { Store } from './store.ts';

/** `count` is the size of the input in this run. The work rejects unless it has succeeded. */
export type Work = (store: Store, count: number) => Promise<unknown>;

export type Case = {
  readonly via: 'command' | 'S3' | 'Hub' | 'Python' | 'admin API' | 'console' | 'restic';
  readonly feature: string;
  readonly run: Work;
};

/** One input, and the cases that run on it in order. `count` is its small size, and `prepare` is not timed. */
export type Stage = {
  readonly count: number;
  readonly unit: string;
  readonly prepare?: Work;
  readonly cases: readonly Case[];
};

/** The stages of a group share a new store, which gets these flags of `copyset dev`. */
export type Group = {
  readonly flags?: (folder: string) => Promise<string> | string;
  readonly stages: readonly Stage[];
};

export const s3 = (feature: string, run: Work): Case => ({ via: 'S3', feature, run });
export const hub = (feature: string, run: Work): Case => ({ via: 'Hub', feature, run });

/** Runs `copyset NAME ARGUMENTS` in the store's folder. */
export function command(name: string, args: string | ((store: Store, count: number) => string) = ''): Case {
  const run: Work = (store, count) => store.copyset(`${name} ${typeof args === 'string' ? args : args(store, count)}`);
  return { via: 'command', feature: `\`${name}\``, run };
}

/** The code sees the package `copyset`, and the size as `count`. */
export function python(feature: string, code: string): Case {
  return { via: 'Python', feature, run: (store, count) => store.python(`import copyset\ncount = ${count}\n${code}`) };
}

type Input<Name extends keyof AdminClient> = NonNullable<Parameters<AdminClient[Name]>[0]>;

/** Calls an operation, and follows its job to the end. */
export function admin<Name extends keyof AdminClient>(name: Name, input: Input<Name>): Case {
  const run: Work = async (store) => {
    const result = (store.admin[name] as (input: unknown) => Promise<unknown> | AsyncIterable<unknown>)(input);
    await (result instanceof Promise ? result : finish(result));
  };
  return { via: 'admin API', feature: name, run };
}

/** Calls an operation once for each item, one after the other. */
export function adminEach(feature: string, call: (client: AdminClient, name: string) => Promise<unknown>): Case {
  const run: Work = async (store, count) => {
    for (const name of names(count)) await call(store.admin, name);
  };
  return { via: 'admin API', feature: `${feature} for each`, run };
}

/** Rejects if the last report of a job says that it has failed. */
export async function finish(reports: AsyncIterable<unknown>): Promise<void> {
  const last = (await Array.fromAsync(reports)).at(-1) as { readonly state?: string } | undefined;
  if (last?.state === 'failed') throw new Error(JSON.stringify(last));
}

/** Opens a page, and ends when the element is visible that `use` returns. */
export function page(
  feature: string,
  path: string,
  use: (page: Page, count: number) => Locator | Promise<Locator>,
): Case {
  const run: Work = async (store, count) => {
    const tab = await store.console();
    await tab.goto(path);
    await (await use(tab, count)).first().waitFor();
    // An open page keeps asking the server.
    await tab.goto('about:blank');
  };
  return { via: 'console', feature, run };
}

export function table(name: string): (page: Page) => Locator {
  return (tab) => tab.getByRole('table', { name, exact: true }).locator('tbody td');
}

/** Returns names that sort by their number: `000001`, `000002` and so on. */
export function names(count: number): string[] {
  return Array.from({ length: count }, (_, at) => String(at + 1).padStart(6, '0'));
}
