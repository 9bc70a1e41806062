/** Where the data is: the volumes of one machine, or the racks, nodes and disks of a site. */
import { Text } from '@mantine/core';
import { counted } from '../../../src/base/text/counted.ts';
import { printBytes, printCount } from '../../../src/clients/terminal/print.ts';
import type { JobKind, StoreStatus } from '../../../src/contracts/admin/contract.ts';
import type { Survival } from '../../../src/contracts/admin/site-status.ts';
import { streamAdmin, useStatus } from '../../api/admin.ts';
import { useJob } from '../../api/jobs.ts';
import { ActionDialog } from '../../ui/action-dialog.tsx';
import { ActionButton } from '../../ui/actions.tsx';
import { Figures } from '../../ui/figures.tsx';
import { Jobs } from '../../ui/jobs.tsx';
import { Loaded } from '../../ui/loaded.tsx';
import { Page, Section } from '../../ui/page.tsx';
import { Results } from '../../ui/result.tsx';
import { AddVolumeDialog } from './add-volume.tsx';
import { Classes } from './classes.tsx';
import { Nodes } from './nodes.tsx';
import { isDiskOf, type StorageProps, Volumes } from './volumes.tsx';
import './storage.css';

const storageJobs: readonly JobKind[] = [
  'repair',
  'move',
  'quota-count',
  'fork',
  'fork-removal',
  'hub-cleanup',
  'drain',
  'retire',
  'replace',
  'forget',
  'rebalance',
  'scrub',
  'compare',
  'journal-scrub',
  'catalog-verify',
  'collect',
  'loss-search',
];

export function StoragePage() {
  const status = useStatus();
  const job = useJob();
  const store = status.data;
  const actions = store && (
    <>
      <ActionButton
        id="scrub"
        label="Scrub"
        needs={{ action: 'admin:scrub' }}
        dialog={(onClose) => (
          <ActionDialog
            title="Scrub"
            label="Start the scrub"
            command="copyset scrub"
            run={() => job.start((signal) => streamAdmin('scrub', {}, signal))}
            onClose={onClose}
          >
            <Text>
              A scrub reads and verifies all copies and journals, and repairs what is damaged. It runs at full speed, so
              clients may notice it.
            </Text>
          </ActionDialog>
        )}
      />
      <ActionButton
        id="add"
        label="Add a volume"
        look="filled"
        needs={{ action: 'admin:addVolume', administrator: true }}
        dialog={(onClose) => <AddVolumeDialog node={store.node} onClose={onClose} />}
      />
    </>
  );
  return (
    <Results>
      <Page title="Storage" description="The volumes that hold the copies of your data." actions={actions}>
        <Loaded query={status}>
          {(store) => (
            <>
              <Summary store={store} />
              <Jobs own={job} running={store.jobs.filter(({ kind }) => storageJobs.includes(kind))} />
              <Classes classes={store.classes} />
              {store.nodes && <Nodes store={store} job={job} />}
              <OtherVolumes store={store} job={job} />
            </>
          )}
        </Loaded>
      </Page>
    </Results>
  );
}

/** Free space is not added up, because volumes can share a disk, and because the fullest one sets the limit. */
function Summary({
  store: { volumes, nodes, copies, underReplicatedBlocks, survives },
}: {
  readonly store: StoreStatus;
}) {
  const inUse = volumes.filter(({ state }) => state === 'active' || state === 'full');
  const used = volumes.reduce((sum, { usedBytes }) => sum + usedBytes, 0);
  const leastFree = inUse.length === 0 ? 0 : Math.min(...inUse.map(({ freeBytes }) => freeBytes));
  const up = nodes?.filter(({ state }) => state === 'up').length;
  const figures = [
    nodes && { name: 'Nodes up', value: `${up} of ${nodes.length}`, detail: survives && describeSurvival(survives) },
    {
      name: 'Volumes in use',
      value: `${inUse.length} of ${volumes.length}`,
      detail: `at least ${printBytes(leastFree)} free on each`,
    },
    { name: 'Used', value: printBytes(used), detail: `new buckets keep ${counted(copies, 'copy', 'copies')}` },
    {
      name: 'Blocks that lack a copy',
      value: printCount(underReplicatedBlocks),
      detail: underReplicatedBlocks === 0 ? 'nothing waits for repair' : 'the Overview says why',
    },
  ];
  return <Figures figures={figures.filter((each) => each !== undefined)} />;
}

function describeSurvival({ nodesForReads, nodesForWrites }: Survival): string {
  const spare = Math.min(nodesForReads, nodesForWrites);
  if (spare < 0) return `some ${nodesForReads < 0 ? 'reads' : 'writes'} fail`;
  return spare === 0 ? 'no further node may fail' : `${counted(spare, 'node')} may fail`;
}

/** Lists the volumes of a single machine, or those of a site that belong to none of its nodes. */
function OtherVolumes({ store, job }: StorageProps) {
  const volumes = store.volumes.filter((volume) => !store.nodes?.some(({ name }) => isDiskOf(volume, name)));
  if (volumes.length === 0) return null;
  const advice =
    volumes.length === 1 &&
    store.nodes === undefined &&
    'One volume holds one copy. Add volumes on other disks, so that buckets can keep several.';
  return (
    <Section title={store.nodes ? 'Other volumes' : 'Volumes'} description={advice} isFlush>
      <Volumes volumes={volumes} store={store} job={job} showsPaths />
    </Section>
  );
}
