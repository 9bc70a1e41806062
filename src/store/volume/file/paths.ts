/** File names of a volume. */

export const identityPath = 'identity.json';
export const newIdentityPath = 'identity.json.new';
export const lockPath = 'lock';
/** This file is created after a failed sync. The volume then accepts no puts until it is emptied. */
export const retiredPath = 'retired.json';
/** See position-file.ts. */
export const positionPath = 'position.json';
export const segmentsPath = 'segments';

export function segmentPath(segment: number): string {
  return `${segmentsPath}/${numbered(segment)}.seg`;
}

export function sidecarPath(segment: number): string {
  return `${segmentsPath}/${numbered(segment)}.idx`;
}

function numbered(segment: number): string {
  return segment.toString(16).padStart(8, '0');
}

const kinds = { seg: 'segment', idx: 'sidecar' } as const;

export type SegmentFileName = { readonly segment: number; readonly kind: (typeof kinds)[keyof typeof kinds] };

/** Parses the name of a file in `segments/`. Returns undefined unless it is a segment or a sidecar. */
export function parseSegmentFileName(name: string): SegmentFileName | undefined {
  const match = /^([0-9a-f]{8})\.(seg|idx)$/.exec(name);
  if (match === null) return undefined;
  return { segment: Number.parseInt(String(match[1]), 16), kind: kinds[match[2] as keyof typeof kinds] };
}

/** Earlier releases kept the files of deleted segments for reuse. Nothing in them is needed. */
export function isSpareName(name: string): boolean {
  return /^[0-9a-f]{8}\.spare$/.test(name);
}
