/** Four small charts of the recent requests. They are a few lines of SVG, so they need no chart library. */
import { Group, SimpleGrid, Stack, Text } from '@mantine/core';
import { printBytes, printCount, printDuration } from '../../../src/clients/terminal/print.ts';
import { useAdmin } from '../../api/admin.ts';
import { Section } from '../../ui/page.tsx';
import type { Tone } from '../../ui/state.tsx';

const perSecond = (rate: number) => `${rate > 0 && rate < 10 ? rate.toFixed(1) : printCount(Math.round(rate))}/s`;
const bytesPerSecond = (rate: number) => `${printBytes(rate)}/s`;

const charts = [
  { field: 'bytesOut', title: 'Read', print: bytesPerSecond, tone: 'accent' },
  { field: 'bytesIn', title: 'Written', print: bytesPerSecond, tone: 'accent' },
  { field: 'requests', title: 'Requests', print: perSecond, tone: 'accent' },
  { field: 'errors', title: 'Server errors', print: perSecond, tone: 'bad' },
] as const;

/** A server that has just started gets a time axis of this many steps, so that its first points are not stretched. */
const minSteps = 12;

export function Traffic() {
  const { data } = useAdmin('traffic', {}, { everyMs: 5000 });
  if (data === undefined) return null;
  const { stepMs, node, points } = data;
  const padding = Array<number>(Math.max(0, minSteps - points.length)).fill(0);
  const period = printDuration((padding.length + points.length) * stepMs);
  return (
    <Section title="Traffic" description={`The S3 requests ${node ? `to node ${node} ` : ''}in the last ${period}.`}>
      <SimpleGrid cols={{ base: 2, md: 4 }} spacing="xl">
        {charts.map(({ field, ...chart }) => (
          <Chart
            key={field}
            {...chart}
            rates={[...padding, ...points.map((point) => (1000 * point[field]) / stepMs)]}
          />
        ))}
      </SimpleGrid>
    </Section>
  );
}

type ChartProps = {
  readonly title: string;
  readonly tone: Tone;
  readonly rates: readonly number[];
  readonly print: (rate: number) => string;
};

function Chart({ title, tone, rates, print }: ChartProps) {
  const peak = Math.max(...rates);
  const line = rates.map((rate, at) => `${at},${(98 - (96 * rate) / (peak || 1)).toFixed(1)}`).join(' ');
  const width = rates.length - 1;
  return (
    <Stack gap={2} data-tone={peak === 0 ? 'neutral' : tone}>
      <Group justify="space-between" gap={0}>
        <Text c="dimmed">{title}</Text>
        <Text size="xs" c="dimmed">
          Peak {print(peak)}
        </Text>
      </Group>
      <Text size="xl" fw={600}>
        {print(rates.at(-1) ?? 0)}
      </Text>
      <svg viewBox={`0 0 ${width} 100`} preserveAspectRatio="none" width="100%" height={48} aria-hidden="true">
        <polygon points={`0,100 ${line} ${width},100`} fill="var(--tone-soft)" />
        <polyline points={line} fill="none" stroke="var(--tone)" strokeWidth={1.5} vectorEffect="non-scaling-stroke" />
      </svg>
    </Stack>
  );
}
