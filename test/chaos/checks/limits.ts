/** The only reasons for which the checks accept a loss. A test verifies that each page still has its sentence. */
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';

/**
 * - `stale reads`: a client or an assurance may miss the request, but the final audit must find it.
 * - `stale claims`: only a link that is said to lack nothing may miss it. A watermark may not.
 * - `undone deletes`: the deleted object may return.
 * - `set-aside writes`: the audit may find the write outside the replicated bucket, in the site that accepted it.
 * - `lost writes`: the write may be gone.
 * - `lower tokens`: later grants of the lock may have a lower token than this one.
 * - `two histories`: conditional writes and locks need not exclude each other.
 */
export type Effect =
  | 'stale reads'
  | 'stale claims'
  | 'undone deletes'
  | 'set-aside writes'
  | 'lost writes'
  | 'lower tokens'
  | 'two histories';

type Limit = { readonly page: string; readonly sentence: string; readonly effects: readonly Effect[] };

export const limits = {
  'forced failover': {
    page: 'docs/operating/failover.md',
    sentence: 'Any other failover keeps everything before the watermark',
    effects: ['stale reads', 'undone deletes', 'set-aside writes', 'two histories'],
  },
  'unaware of a failover': {
    page: 'docs/operating/failover.md',
    sentence: 'an old home that is only cut off acknowledges writes until it hears of the failover',
    effects: ['stale reads'],
  },
  'replaced home': {
    page: 'docs/operating/failover.md',
    sentence: 'Until a site hears of a failover, the states and pending changes of its links refer to the old',
    effects: ['stale claims'],
  },
  'distant clocks': {
    page: 'docs/locks.md',
    sentence: 'Higher tokens after a failover or restore need clocks that are less than 35 minutes apart.',
    effects: ['lower tokens'],
  },
  'restored home': {
    page: 'docs/operating/failover.md',
    sentence: 'A home that starts with old data has forgotten writes that it had acknowledged.',
    effects: ['stale reads', 'undone deletes', 'lost writes', 'two histories'],
  },
  'unaware of a restore': {
    page: 'docs/operating/failover.md',
    sentence: 'A restored home that reaches no other site cannot know that it is out of date, and serves requests.',
    effects: ['stale reads', 'undone deletes', 'set-aside writes', 'two histories'],
  },
  'forgotten revocation': {
    page: 'docs/design/sites.md',
    sentence: 'If it was restored and reaches no site that knows better, it accepts its old keys until it does.',
    effects: ['lost writes'],
  },
  'unknown revocation': {
    page: 'docs/design/sites.md',
    sentence: 'If the old home has been removed or replaced by then, nothing is taken from it.',
    effects: ['lost writes'],
  },
  'restored replica': {
    page: 'docs/operating/sites.md',
    sentence: 'Until it has contact with the home, it serves the old state.',
    effects: ['stale reads'],
  },
  'dropped copy': {
    page: 'docs/operating/sites.md',
    sentence: 'Changes that were still pending do not arrive',
    effects: ['stale reads'],
  },
  'dropped writer': {
    page: 'docs/operating/sites.md',
    sentence: 'accepts ordinary writes until it hears of that. They stay in its copy.',
    effects: ['stale reads', 'undone deletes', 'set-aside writes'],
  },
  undo: {
    page: 'docs/operating/undo.md',
    sentence: 'Every delete under the prefix since then is undone',
    effects: ['undone deletes'],
  },
} as const satisfies Record<string, Limit>;

/** Applies a limit to some requests for a bucket. A field that is missing does not restrict them. */
export type Excuse = {
  readonly limit: keyof typeof limits;
  readonly bucket: string;
  readonly prefix?: string;
  /** The request was acknowledged after this time. */
  readonly fromMs?: number;
  /** The request was sent before this time. */
  toMs?: number;
  /** The site to which the request was sent. */
  readonly sentTo?: string;
  /** That site decides its ordinary writes itself, so only the requests that need the home are covered. */
  readonly isOnlyForwarded?: boolean;
  /** The site that may miss the request, and the time during which it may. */
  readonly seenAt?: { readonly site?: string; readonly fromMs: number; toMs?: number };
  /**
   * Keeps the excuse open until the status of every node of `site` passes the test, or until all sites have agreed on
   * what happened before `sinceMs`. splits.ts then sets both `toMs`.
   */
  readonly until?: { readonly site: string; readonly sinceMs: number; isOver(status: StoreStatus): boolean };
};

/** Excuses name this in place of a bucket if they apply to changes of access keys. */
export const accessKeys = 'access keys';
