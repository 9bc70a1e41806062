import { Tabs } from '@mantine/core';
import { Command } from './command.tsx';

/** Examples to copy, with one tab for each. The keys of `snippets` name the tabs. */
export function Snippets({ snippets }: { readonly snippets: Readonly<Record<string, string>> }) {
  return (
    <Tabs defaultValue="0">
      <Tabs.List mb="sm">
        {Object.keys(snippets).map((client, at) => (
          <Tabs.Tab key={client} value={String(at)}>
            {client}
          </Tabs.Tab>
        ))}
      </Tabs.List>
      {Object.entries(snippets).map(([client, text], at) => (
        <Tabs.Panel key={client} value={String(at)}>
          <Command label="example">{text}</Command>
        </Tabs.Panel>
      ))}
    </Tabs>
  );
}
