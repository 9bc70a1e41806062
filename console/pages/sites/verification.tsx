/** The last verification of each replica, and a dialog that runs a new one. */
import { Checkbox, Stack, Text } from '@mantine/core';
import { useState } from 'react';
import { sh } from '../../../src/base/shell.ts';
import { counted } from '../../../src/base/text/counted.ts';
import type { BucketReplicationStatus } from '../../../src/contracts/admin/replication-status.ts';
import { describeCounts, type LastVerification, type Verification } from '../../../src/contracts/admin/verification.ts';
import { streamAdmin } from '../../api/admin.ts';
import { useNewSignal } from '../../api/signal.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Ago, type Column, DataTable } from '../../ui/data.tsx';
import { Named } from '../../ui/named.tsx';
import { Notice } from '../../ui/notice.tsx';
import { Section } from '../../ui/page.tsx';
import { useShowResult } from '../../ui/result.tsx';
import { Badge } from '../../ui/state.tsx';

type Row = Pick<Verification, 'bucket' | 'home' | 'replica'> & { readonly last: LastVerification | undefined };

const columns: readonly Column<Row>[] = [
  { head: 'Bucket', cell: ({ bucket }) => <Named>{bucket}</Named> },
  { head: 'Sites', cell: ({ home, replica }) => `${home} and ${replica}` },
  { head: 'Result', cell: ({ last }) => <LastResult last={last} /> },
  { head: 'Verified', cell: ({ last }) => last?.endedAtMs !== undefined && <Ago ms={last.endedAtMs} /> },
];

type Props = { readonly replication: readonly BucketReplicationStatus[]; readonly self: string };

export function Verifications({ replication, self }: Props) {
  const rows = replication.flatMap(({ bucket, home, sites, verifications = [] }) =>
    (home === self ? sites.slice(1) : [self]).map((replica) => ({
      bucket,
      home,
      replica,
      last: verifications.find((each) => each.replica === replica),
    })),
  );
  if (rows.length === 0) return null;
  return (
    <Section
      title="Verification"
      description="Each replica is compared with its home on a schedule, by default once a week."
      actions={
        <ActionButton
          id="verify"
          label="Verify"
          needs={{ action: 'admin:verifySites' }}
          dialog={(onClose) => <VerifyDialog self={self} onClose={onClose} />}
        />
      }
      isFlush
    >
      <DataTable label="Verifications" columns={columns} rows={rows} keyOf={nameOf} />
    </Section>
  );
}

function nameOf({ bucket, home, replica }: Omit<Row, 'last'>): string {
  return `s3://${bucket}, ${home} and ${replica}`;
}

function LastResult({ last }: Pick<Row, 'last'>) {
  if (last !== undefined && last.differences > 0) return <Badge tone="bad">{describeCounts(last)}</Badge>;
  if (last?.isOverdue === true) return <Badge tone="warn">overdue</Badge>;
  if (last?.error !== undefined) return <Badge tone="warn">the last attempt failed</Badge>;
  if (last === undefined) return <Badge>not verified yet</Badge>;
  return <Badge tone="good">{describeCounts(last)}</Badge>;
}

/** Closing the dialog ends the verification. */
function VerifyDialog({ self, onClose }: { readonly self: string; readonly onClose: () => void }) {
  const [repair, setRepair] = useState(false);
  const [progress, setProgress] = useState<Verification>();
  const newSignal = useNewSignal();
  const showResult = useShowResult();
  const run = async () => {
    const results: Verification[] = [];
    for await (const update of streamAdmin('verifySites', { repair }, newSignal())) {
      if (update.state === 'running') setProgress(update);
      else results.push(update);
    }
    showResult({ title: 'Result of the verification', body: <Verdicts results={results} />, isWide: true });
  };
  const command = sh`copyset site verify ${repair ? ['--repair'] : []}`;
  return (
    <ActionDialog
      title="Verify the sites"
      label="Start"
      command={command}
      confirmName={repair ? self : undefined}
      run={run}
      onClose={onClose}
    >
      <Text>
        This compares all versions and settings while clients keep writing. It stops if you close this dialog.
      </Text>
      <Checkbox
        label="Repair the differences"
        description="The home's state wins. Versions that only a replica has move to its bucket NAME.unreplicated."
        checked={repair}
        onChange={(event) => setRepair(event.currentTarget.checked)}
      />
      <Text role="status">{progress && `${nameOf(progress)}: ${counted(progress.versions, 'version')} compared`}</Text>
    </ActionDialog>
  );
}

const tones = { running: 'neutral', equal: 'good', repaired: 'good', different: 'bad', failed: 'warn' } as const;

const differenceColumns: readonly Column<Verification['differences'][number]>[] = [
  { head: 'Object', cell: ({ key }) => <span style={{ overflowWrap: 'anywhere' }}>{key}</span> },
  { head: 'Version', cell: ({ versionId }) => (versionId === 'null' ? '' : versionId) },
  { head: 'Difference', cell: ({ text }) => text },
  { head: 'Repaired', cell: ({ isRepaired }) => (isRepaired ? 'yes' : 'no') },
];

function Verdicts({ results }: { readonly results: readonly Verification[] }) {
  return (
    <Stack>
      {results.map((result) => {
        const { state, found, repaired, differences, error } = result;
        const verdict = error ? `not verified. ${error}` : describeCounts({ differences: found - repaired, repaired });
        return (
          <Stack key={nameOf(result)} gap="xs">
            <Notice tone={tones[state]}>{`${nameOf(result)}: ${verdict}`}</Notice>
            {found > 0 && (
              <DataTable
                label={`Differences in ${nameOf(result)}`}
                columns={differenceColumns}
                rows={differences}
                keyOf={(difference) => `${differences.indexOf(difference)}`}
              />
            )}
          </Stack>
        );
      })}
    </Stack>
  );
}
