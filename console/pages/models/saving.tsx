/** Shows how much space is saved because files and revisions share their tensors. */
import { Text } from '@mantine/core';
import { printBytes, printCount } from '../../../src/clients/terminal/print.ts';
import { useAdmin } from '../../api/admin.ts';
import { useCan } from '../../api/session.ts';
import { Section } from '../../ui/page.tsx';
import './models.css';

const countAtMost = 20_000;

/** A user who may not measure this prefix sees nothing. */
export function Saving({ bucket, prefix }: { readonly bucket: string; readonly prefix: string }) {
  const mayAsk = [useCan('admin:measureSharing', { bucket }), useCan('s3:ListBucket', { bucket, prefix })];
  const { data } = useAdmin('measureSharing', { bucket, prefix, countAtMost }, { enabled: mayAsk.every(Boolean) });
  if (data === undefined || data.bytes === 0) return null;
  const { objects, bytes, distinctBytes, isEstimate, isAll } = data;
  const percent = Math.floor((100 * (bytes - distinctBytes)) / bytes);
  const about = isEstimate ? 'about ' : '';
  const scope = isAll ? '' : ` These numbers cover the first ${printCount(objects)} files.`;
  const summary =
    percent > 0
      ? `Equal files and unchanged tensors are stored once, which saves ${about}${percent} %.`
      : 'Nothing is shared yet. A new revision will take space only for the tensors that it changes.';
  return (
    <Section title="Space" description={summary + scope}>
      <div className="saving">
        <Text c="dimmed">All revisions</Text>
        <div className="saving-bar" aria-hidden />
        <Text ta="right">{printBytes(bytes)}</Text>
        <Text c="dimmed">Stored, for each copy</Text>
        <div className="saving-bar saving-saved" aria-hidden>
          <div style={{ width: `${(100 * distinctBytes) / bytes}%` }} />
          {percent >= 25 && <span>{`${printBytes(bytes - distinctBytes)} saved`}</span>}
        </div>
        <Text ta="right" fw={600}>
          {about + printBytes(distinctBytes)}
        </Text>
      </div>
    </Section>
  );
}
