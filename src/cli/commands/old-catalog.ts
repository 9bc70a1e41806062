import type { StoreStatus } from '../../admin/contract.ts';
import { withVolumeNames } from '../../admin/volume-names.ts';
import { counted } from '../../base/counted.ts';
import { defineCommand, exitCodes } from '../../command/command.ts';
import { printDuration } from '../../command/print.ts';

const consequences = `If you accept it, garbage collection deletes the data of all objects that were written later.
If the current catalog still exists, start the store on that instead.`;

export const catalogAcceptOld = defineCommand({
  name: 'catalog accept-old',
  text: 'show what is lost with a catalog that was restored from an old copy, and continue with it with --yes',
  arguments: [],
  options: ['dir', 'yes', 'json'],
  run: async ({ options }, { connect, output }) => {
    const service = connect(options.dir);
    const { oldCatalog } = await service.status({});
    if (oldCatalog === undefined) {
      output.value(
        { accepted: false, oldCatalog: null },
        () => 'The catalog is current. There is nothing to accept.\n',
      );
      return exitCodes.ok;
    }
    if (options.yes) {
      await service.acceptOldCatalog({});
      output.value({ accepted: true, oldCatalog }, () => 'Accepted. Garbage collection continues.\n');
      return exitCodes.ok;
    }
    let lostObjects = 0;
    for await (const _ of service.lostObjects({})) lostObjects += 1;
    const text = [
      `The catalog lacks changes that were made up to ${new Date(oldCatalog.missingMs).toISOString()}.`,
      lostObjects === 0
        ? 'All its objects still have their blocks.'
        : `${counted(lostObjects, 'object has', 'objects have')} lost blocks. \`copyset object lost\` lists them.`,
      consequences,
      'Nothing was changed. Add --yes to accept the old catalog.\n',
    ];
    output.value({ accepted: false, oldCatalog, lostObjects }, () => text.join('\n'));
    return exitCodes.notMet;
  },
});

/** The line of `status` about the copies of the catalog in storage engines. */
export function describeCatalogCopies({ catalogCopies = [], volumes }: StoreStatus): string {
  const copies = catalogCopies.map(
    ({ volume, exists, ageMs }) => `${volume} (${exists ? `${printDuration(ageMs)} old` : 'none yet'})`,
  );
  return copies.length === 0 ? '' : `Copies of the catalog: ${withVolumeNames(copies.join(', '), volumes)}\n`;
}
