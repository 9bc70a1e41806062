import { userInfo } from 'node:os';
import { expect, test } from 'vitest';
import { utf8 } from '../../../src/base/bytes.ts';
import { systemClock } from '../../../src/base/clock.ts';
import { systemRandom } from '../../../src/base/random.ts';
import { openWebHdfs } from '../../../src/clients/webhdfs/open-webhdfs.ts';
import { startHdfs, whyNoHdfs } from '../../../tools/engines/hdfs.ts';
import { CommandSandbox } from '../../support/command-sandbox.ts';

const missing = await whyNoHdfs();
const title = 'an import reports a directory of HDFS that it may not read, copies the rest, and deletes nothing';

test.skipIf(missing !== undefined)(missing === undefined ? title : `${title}, skipped: ${missing}`, async () => {
  const hdfs = await startHdfs({ dataNodes: 1, checksPermissions: true });
  const { nameNodes } = hdfs;
  const user = userInfo().username;
  const files = openWebHdfs({ nameNodes, user, clock: systemClock, random: systemRandom });
  try {
    await using box = await CommandSandbox.start();
    const runImport = () => box.run('import', `hdfs://${nameNodes.join()}/data?user=ann`, box.url(), '--delete');
    await files.write('/data/private/a', utf8('a'));
    expect((await runImport()).code).toBe(0);
    await files.write('/data/z', utf8('z'));
    const query = `op=SETPERMISSION&permission=700&user.name=${user}`;
    for (const node of nameNodes) await fetch(`http://${node}/webhdfs/v1/data/private?${query}`, { method: 'PUT' });
    // A last file must not arrive without the rest of its folder.
    await files.write('/data/_SUCCESS', utf8(''));
    expect(await runImport()).toMatchObject({ code: 3, last: { copied: 1, deleted: 0 } });
    expect(await box.objects()).toEqual({ 'private/a': 'a', z: 'z' });
  } finally {
    files.close();
    await hdfs.stop();
  }
});
