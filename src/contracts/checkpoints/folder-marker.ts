/**
 * Whether an object only stands for a folder. Checkpoints ignore such objects. PyArrow writes `NAME/` again after
 * each move or delete in the folder, and Hadoop's clients write `NAME_$folder$`.
 */
export function isFolderMarker({ key, bytes }: { readonly key: string; readonly bytes: number }): boolean {
  return bytes === 0 && (key.endsWith('/') || key.endsWith('_$folder$'));
}
