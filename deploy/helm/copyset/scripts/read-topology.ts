/** Writes this pod's configuration: that of the chart, and the zone and rack from the labels of its machine. */
import { readFile, writeFile } from 'node:fs/promises';
import { get } from './kubernetes.ts';

type Machine = { metadata: { labels?: Record<string, string> } };

const { MACHINE, ZONE_LABEL, RACK_LABEL } = process.env;
const { labels = {} } = (await get<Machine>(`/api/v1/nodes/${MACHINE}`)).metadata;

let configuration = await readFile('/config/copyset.yaml', 'utf8');
for (const [option, label] of Object.entries({ zone: ZONE_LABEL, rack: RACK_LABEL })) {
  if (!label) continue;
  if (!labels[label]) throw new Error(`${MACHINE} has no label ${label}. Add it, or clear topology.${option}Label.`);
  configuration += `\n${option}: ${JSON.stringify(labels[label])}\n`;
}
await writeFile('/tmp/copyset.yaml', configuration);
