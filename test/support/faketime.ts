/** libfaketime (github.com/wolfcw/libfaketime) gives a wrong clock to processes that cannot be simulated. */
import { globSync } from 'node:fs';

/** The variables that load the library. It leaves monotonic time alone, and reads the offset from further variables. */
export function fakeTimeVariables(): string[] {
  const [library] = globSync('/usr/lib/*/faketime/libfaketimeMT.so.1');
  if (library === undefined) throw new Error('libfaketime is missing. Install the Debian package faketime.');
  return [`LD_PRELOAD=${library}`, 'DONT_FAKE_MONOTONIC=1', 'FAKETIME_FORCE_MONOTONIC_FIX=0'];
}
