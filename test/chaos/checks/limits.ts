/** The only reasons for which the checks accept a loss. A test verifies that each page still has its sentence. */

/**
 * - `stale reads`: a client or an assurance may miss the request, but the final audit must find it.
 * - `undone deletes`: the deleted object may return.
 * - `set-aside writes`: the audit may find the write outside the replicated bucket, in the site that accepted it.
 * - `lost writes`: the write may be gone.
 * - `kept copies`: the target may keep its copy of the deleted object.
 * - `two histories`: conditional writes and locks need not exclude each other.
 */
export type Effect =
  | 'stale reads'
  | 'undone deletes'
  | 'set-aside writes'
  | 'lost writes'
  | 'kept copies'
  | 'two histories';

type Limit = { readonly page: string; readonly sentence: string; readonly effects: readonly Effect[] };

export const limits = {
  'forced failover': {
    page: 'docs/operating/failover.md',
    sentence: 'Any other failover keeps everything before the watermark',
    effects: ['stale reads', 'undone deletes', 'set-aside writes', 'two histories'],
  },
  'restored home': {
    page: 'docs/operating/failover.md',
    sentence: 'A home that starts with old data has forgotten writes that it had acknowledged.',
    effects: ['stale reads', 'undone deletes', 'lost writes', 'two histories'],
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
  'moved target': {
    page: 'docs/operating/targets.md',
    sentence: 'deletes that were pending then, or are made before its first scan ends, can leave their copies there',
    effects: ['kept copies'],
  },
  undo: {
    page: 'docs/operating/undo.md',
    sentence: 'Every delete under the prefix since then is undone',
    effects: ['undone deletes'],
  },
  'restored prefix': {
    page: 'docs/operating/back-up.md',
    sentence: 'In an existing bucket, the objects that were current come back as new writes',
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
  /** The site that missed the request, and the time during which it may. */
  readonly seenAt?: { readonly site: string; readonly fromMs: number; toMs?: number };
  /** The site that has taken over. The requests that it gets from this time on are not covered. */
  readonly newHome?: { readonly site: string; readonly fromMs: number };
};
