/** Distinguishes an edge's directory from a store's. */
import { existsSync } from 'node:fs';
import { join } from 'node:path';

export const edgeSettingsName = 'edge.json';

export function isEdgeDirectory(directory: string): boolean {
  return existsSync(join(directory, edgeSettingsName));
}
