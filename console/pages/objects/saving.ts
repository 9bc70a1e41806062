import { printBytes } from '../../../src/clients/terminal/print.ts';
import { useAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';

/** The page is opened often, so larger folders are left to `copyset du`. */
const countAtMost = 5_000;

/** Describes what the objects in a folder save by sharing blocks. Undefined if that is unknown or below 1 %. */
export function useSaving(bucket: string, prefix: string): string | undefined {
  const mayAsk = [useCan('admin:measureSharing', { bucket }), useCan('s3:ListBucket', { bucket, prefix })];
  const { data } = useAdmin('measureSharing', { bucket, prefix, countAtMost }, { enabled: mayAsk.every(Boolean) });
  if (data?.isAll !== true) return undefined;
  const savedBytes = data.bytes - data.distinctBytes;
  const percent = Math.floor((100 * savedBytes) / Math.max(1, data.bytes));
  if (percent < 1) return undefined;
  return `shared data saves ${data.isEstimate ? 'about ' : ''}${printBytes(savedBytes)} (${percent} %)`;
}
