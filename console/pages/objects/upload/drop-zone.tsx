import { Text } from '@mantine/core';
import { useWindowEvent } from '@mantine/hooks';
import { Upload } from 'lucide-react';
import { useState } from 'react';
import { ErrorNotice } from '../../../ui/notice.tsx';

type Props = { readonly label: string; readonly onFile: (path: string, file: File) => void };

/** Accepts files and directories that are dropped anywhere on the page. */
export function DropZone({ label, onFile }: Props) {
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
    for (const item of event.dataTransfer?.items ?? []) {
      const [entry, file] = [item.webkitGetAsEntry(), item.getAsFile()];
      if (entry?.isDirectory) walk(entry, onFile).catch(setError);
      else if (file !== null) onFile(file.name, file);
    }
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

async function walk(entry: FileSystemEntry, onFile: Props['onFile']): Promise<void> {
  if (entry.isFile) {
    const file = await new Promise<File>((resolve, reject) => (entry as FileSystemFileEntry).file(resolve, reject));
    return onFile(entry.fullPath.slice(1), file);
  }
  const reader = (entry as FileSystemDirectoryEntry).createReader();
  const next = () => new Promise<FileSystemEntry[]>((resolve, reject) => reader.readEntries(resolve, reject));
  for (let children = await next(); children.length > 0; children = await next())
    for (const child of children) await walk(child, onFile);
}
