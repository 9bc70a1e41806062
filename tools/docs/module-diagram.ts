/** The diagram in ARCHITECTURE.md: the modules and the imports between them, read from the source code. */
import { moduleOf } from '../layers.ts';
import { readTree } from '../tidy/main.ts';
import { isTestCode, productPath } from '../tidy/source.ts';

type Graph = ReadonlyMap<string, ReadonlySet<string>>;

/** A Mermaid diagram without `base`, which every module imports. */
export async function printDiagram(): Promise<string> {
  const graph = new Map<string, Set<string>>();
  for (const { path, imports } of await readTree()) {
    const module = moduleOfFile(path);
    if (module === undefined || module === 'base' || isTestCode(path)) continue;
    const targets = graph.get(module) ?? new Set();
    graph.set(module, targets);
    for (const { file = '' } of imports) {
      const target = moduleOfFile(file);
      if (target !== undefined && target !== 'base' && target !== module) targets.add(target);
    }
  }
  const edges = [...withoutShortcuts(graph)].flatMap(([module, targets]) =>
    [...targets].map((target) => `  ${module} --> ${target}`),
  );
  return ['```mermaid', 'graph TD', ...edges.sort(), '```'].join('\n');
}

function moduleOfFile(path: string): string | undefined {
  return moduleOf(productPath(path) ?? '');
}

/** Drops each edge whose target can also be reached by a longer path (transitive reduction). */
export function withoutShortcuts(graph: Graph): Graph {
  const reduced = [...graph].map(([node, targets]) => {
    const indirect = new Set([...targets].flatMap((target) => [...reachableFrom(graph, target)]));
    return [node, targets.difference(indirect)] as const;
  });
  return new Map(reduced);
}

function reachableFrom(graph: Graph, start: string): Set<string> {
  const reached = new Set<string>();
  const pending = [start];
  for (let node = pending.pop(); node !== undefined; node = pending.pop()) {
    for (const next of graph.get(node) ?? []) {
      if (reached.has(next)) continue;
      reached.add(next);
      pending.push(next);
    }
  }
  return reached;
}
