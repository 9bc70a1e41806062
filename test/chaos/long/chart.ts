/** Draws the measures of the long run. */
import * as Plot from '@observablehq/plot';
import { parseHTML } from 'linkedom';
import { describeTrend, type MeasureName, measureNames, measures, type Sample, trendOf } from './trends.ts';

/** `faults` has the minutes from the beginning of each step to the end of its recovery. */
export type Course = {
  readonly minutes: number;
  readonly samples: Sample[];
  readonly faults: { readonly from: number; readonly to: number }[];
};

const [width, height, captionHeight] = [600, 190, 30];
const caption = 'Minutes of load. Gray: a fault and its recovery. Orange: the levels by which the trend is judged.';

/** Returns an SVG file with one plot for each measure. */
export function drawCourse(course: Course): string {
  const plots = measureNames.map((name, at) => {
    const [x, y] = [width * (at % 2), captionHeight + height * Math.floor(at / 2)];
    return `<g transform="translate(${x},${y})">${drawMeasure(course, name)}</g>`;
  });
  const size = `width="${2 * width}" height="${captionHeight + height * Math.ceil(plots.length / 2)}"`;
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" ${size} color="#1f2937" font-family="sans-serif" font-size="13">`,
    `<rect ${size} fill="white"/><text x="10" y="18">${caption}</text>`,
    ...plots,
    '</svg>\n',
  ].join('\n');
}

function drawMeasure({ minutes, samples, faults }: Course, name: MeasureName): string {
  const trend = trendOf(samples, name, minutes);
  const label = `${measures[name].title}${trend === undefined ? '' : `: ${describeTrend(trend)}`}`;
  return Plot.plot({
    document: parseHTML('<html></html>').document,
    width,
    height,
    marginTop: 28,
    marginLeft: 66,
    style: { fontSize: '12px' },
    x: { domain: [0, Math.max(minutes, samples.at(-1)?.minute ?? 0)], label: null },
    y: { label, labelArrow: 'none', grid: true, nice: true, ...(name === 'p99' ? { type: 'log' } : { zero: true }) },
    marks: [
      Plot.rect(faults, { x1: 'from', x2: 'to', fill: '#e5e7eb' }),
      Plot.line(samples, { x: 'minute', y: name, stroke: '#1d4ed8', strokeWidth: 1 }),
      Plot.ruleY(trend?.thirds ?? [], { x1: 'from', x2: 'to', y: 'level', stroke: '#ea580c', strokeWidth: 2 }),
    ],
  }).outerHTML;
}
