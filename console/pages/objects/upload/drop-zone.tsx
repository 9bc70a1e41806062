import { Text } from '@mantine/core';
import { useWindowEvent } from '@mantine/hooks';
import { Upload } from 'lucide-react';
import { useState } from 'react';
import { ErrorNotice } from '../../../ui/notice.tsx';
import type { ChosenFile } from './queue.ts';

type Props = { readonly label: string; readonly onFiles: (files: readonly ChosenFile[]) => void };

/** Accepts files and directories that are dropped anywhere on the page. */
export function DropZone({ label, onFiles }: Props) {
  // Entering a child fires before leaving its parent, so the number is 0 only outside of the window.
  const [entered, setEntered] = useState(0);
  const [error, setError] = useState<unknown>();
  const hasFiles = (event: DragEvent) => event.dataTransfer?.types.includes('Files') === true;
  useWindowEvent('dragenter', (event) => hasFiles(event) && setEntered((count) => count + 1));
  useWindowEvent('dragleave', (event) => hasFiles(event) && setEntered((count) => Math.max(0, count - 1)));
  useWindowEvent('dragover', (event) => hasFiles(event) && event.preventDefault());
  useWindowEvent('drop', (event) => {
    if (!hasFiles(event)) return;
    event.preventDefault();
    setEntered(0);
    setError(undefined);
    const found = [...(event.dataTransfer?.items ?? [])].map(async (item) => {
      const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
      if (entry?.isDirectory) return await Array.fromAsync(walk(entry));
      return file === null ? [] : [{ path: file.name, file }];
    });
    // The order of the uploads depends on all their names.
    Promise.all(found).then((files) => onFiles(files.flat()), setError);
  });
  if (entered === 0) return <ErrorNotice error={error} />;
  return (
    <div className="drop-zone">
      <Upload size={32} aria-hidden />
      <Text size="lg" fw={600}>
        {label}
      </Text>
    </div>
  );
}

async function* walk(entry: FileSystemEntry): AsyncGenerator<ChosenFile> {
  if (entry.isFile) {
    const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
    yield { path: entry.fullPath.slice(1), file };
    return;
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  const next = () => new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
  for (let children = await next(); children.length > 0; children = await next())
    for (const child of children) yield* walk(child);
}
