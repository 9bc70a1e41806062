/** Draws ratios as bars on a logarithmic axis. A bar to the right means that Copyset is ahead. */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';

/** Bars with the same `setting` share a panel. */
export type RatioBar = {
  readonly workload: string;
  readonly setting?: string;
  readonly ratio: number;
  readonly label: string;
};

/** Differences below this are noise on the machines that we measure on. */
const noise = 1.15;
const colors = { ahead: '#15803d', level: '#6b7280', behind: '#b91c1c' };

function colorOf({ ratio }: RatioBar): string {
  if (ratio >= noise) return colors.ahead;
  return ratio > 1 / noise ? colors.level : colors.behind;
}

/** Returns an SVG document. `marginLeft` is the width of the workloads' names, in pixels. */
export function chartOf(bars: readonly RatioBar[], axis: string, marginLeft: number): string {
  const ratios = bars.map(({ ratio }) => ratio);
  const domain = [Math.min(0.25, ...ratios) / 1.2, Math.max(4, ...ratios) * 1.2] as const;
  const ticks = [0.125, 0.25, 0.5, 1, 2, 4, 8, 16, 32].filter((tick) => tick >= domain[0] && tick <= domain[1]);
  const settings = [...new Set(bars.flatMap(({ setting }) => setting ?? []))];
  const hasPanels = settings.length > 0;
  const place = { y: 'workload', ...(hasPanels && { fx: 'setting' }) };
  const [ahead, behind] = [bars.filter(({ ratio }) => ratio >= 1), bars.filter(({ ratio }) => ratio < 1)];
  const svg = Plot.plot({
    document: parseHTML('<html></html>').document,
    width: 960,
    height: 420,
    marginLeft,
    marginTop: hasPanels ? 44 : 12,
    marginBottom: 56,
    style: { fontSize: '15px', background: 'white', color: '#1f2937' },
    ...(hasPanels && { fx: { label: null, domain: settings } }),
    y: { label: null, domain: [...new Set(bars.map(({ workload }) => workload))], tickSize: 0, padding: 0.25 },
    x: { type: 'log', domain },
    marks: [
      Plot.gridX(ticks),
      Plot.axisX(ticks, { text: (tick) => String(tick), label: axis, labelAnchor: 'center', labelArrow: 'none' }),
      Plot.barX(bars, { ...place, x1: 1, x2: 'ratio', fill: colorOf }),
      Plot.ruleX([1]),
      // Each label is on the empty side of its bar.
      Plot.text(ahead, { ...place, x: 1, text: 'label', textAnchor: 'end', dx: -6, fontSize: 13 }),
      Plot.text(behind, { ...place, x: 1, text: 'label', textAnchor: 'start', dx: 6, fontSize: 13 }),
    ],
  });
  svg.setAttribute('xmlns', 'http://www.w3.org/2000/svg');
  return `${svg.outerHTML}\n`;
}
