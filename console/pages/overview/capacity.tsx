import { Group, Text } from '@mantine/core';
import { describeForecast } from '../../../src/clients/terminal/describe-forecast.ts';
import { printBytes } from '../../../src/clients/terminal/print.ts';
import type { StoreStatus } from '../../../src/contracts/admin/contract.ts';
import { withVolumeNames } from '../../../src/contracts/admin/volume-names.ts';
import { Section } from '../../ui/page.tsx';
import { sentence } from '../../ui/prose.tsx';
import { Meter } from '../../ui/state.tsx';

/** The used and the free space of the volumes, and how long the free space will last. */
export function Capacity({ status }: { readonly status: StoreStatus }) {
  const inUse = status.volumes.filter(({ state }) => state === 'active' || state === 'full');
  const usedBytes = inUse.reduce((sum, volume) => sum + volume.usedBytes, 0);
  // Volumes on one file system report the same free space, which counts once.
  const disks = new Map(inUse.map((volume) => [`${volume.node} ${volume.device ?? volume.id}`, volume.freeBytes]));
  const freeBytes = disks.values().reduce((sum, bytes) => sum + bytes, 0);
  const fraction = usedBytes / (usedBytes + freeBytes);
  const isTight = fraction > 0.85 || inUse.some(({ state }) => state === 'full');
  const forecast = describeForecast(status) || 'A forecast appears when growth has been measured for an hour';
  return (
    <Section title="Capacity" description={sentence(withVolumeNames(forecast, status.volumes))}>
      <Group justify="space-between" align="baseline" mb={-6}>
        <Text c="dimmed">
          <Text span size="xl" fw={600} c="var(--text)">
            {printBytes(usedBytes)}
          </Text>{' '}
          used, with all copies
        </Text>
        <Text c="dimmed">{printBytes(freeBytes)} free</Text>
      </Group>
      <Meter fraction={fraction} label="Used space" tone={isTight ? 'warn' : 'accent'} />
    </Section>
  );
}
