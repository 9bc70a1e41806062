/**
 * The soak test preloads this module into its servers. Each SIGWINCH then stalls the next disk write from block memory,
 * so that it outlasts its request. Its bytes must not change meanwhile.
 */
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { crc32 } from 'node:zlib';

/** Long stalls are rare, because a volume that has had one gets only short writes afterwards. */
const stallsMs = [...Array(19).fill(1_200), 10_000];
const { writev } = fs;
let stalls = 0;
let isDue = false;

process.on('SIGWINCH', () => {
  isDue = true;
});

fs.writev = (fd, pieces, ...rest) => {
  if (!isDue || !pieces.some(({ buffer }) => buffer instanceof SharedArrayBuffer)) return writev(fd, pieces, ...rest);
  isDue = false;
  const checksum = () => pieces.reduce((sum, piece) => crc32(piece, sum), 0);
  const before = checksum();
  const resume = () => {
    console.error(`A stalled write continues with ${checksum() === before ? 'its own' : 'changed'} bytes.`);
    writev(fd, pieces, ...rest);
  };
  setTimeout(resume, stallsMs[stalls++ % stallsMs.length]);
};
syncBuiltinESMExports();
