import { Button, type ButtonProps, FileButton } from '@mantine/core';
import { useRef } from 'react';
import type { ChosenFile } from './queue.ts';

type Props = ButtonProps & { readonly isFolder?: boolean; readonly onFiles: (files: readonly ChosenFile[]) => void };

/** React's types lack this attribute. */
const folderInput: object = { webkitdirectory: '' };

/** A button that opens the browser's dialog for several files, or for one folder. */
export function Chooser({ isFolder, onFiles, ...button }: Props) {
  const reset = useRef<() => void>(null);
  const onChange = (files: readonly File[]) => {
    onFiles(files.map((file) => ({ path: file.webkitRelativePath || file.name, file })));
    reset.current?.();
  };
  return (
    <FileButton multiple resetRef={reset} onChange={onChange} inputProps={isFolder ? folderInput : {}}>
      {(props) => <Button {...button} {...props} />}
    </FileButton>
  );
}
