import { CopysetError } from '../../../base/errors.ts';
import { counted } from '../../../base/text/counted.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import { defineCommand } from '../options.ts';

const consequences = `If you accept it, garbage collection deletes the data of all objects that were written later.
If the current catalog still exists, start the store on that instead.`;

export const catalogAcceptOld = defineCommand({
  name: 'catalog accept-old',
  text: 'show what is lost with a catalog that was restored from an old copy, and continue with it if you confirm',
  arguments: [],
  options: ['dir', 'yes', 'json'],
  question: () => 'Continue with the old catalog?',
  previews: () => true,
  run: async ({ options }, { connect, output, confirm }) => {
    const service = connect(options.dir);
    const { oldCatalog, issues } = await service.status({});
    const withheld = issues.find(({ code }) => code === 'volume.withheld');
    if (withheld !== undefined) throw new CopysetError('precondition_failed', withheld.message);
    if (oldCatalog === undefined) {
      output.value(
        { accepted: false, oldCatalog: null },
        () => 'The catalog is current. There is nothing to accept.\n',
      );
      return exitCodes.ok;
    }
    if (!options.yes) {
      let lostObjects = 0;
      for await (const _ of service.lostObjects({})) lostObjects += 1;
      const time = new Date(oldCatalog.missingMs).toISOString();
      const text = [
        oldCatalog.missingMs === oldCatalog.reachesMs
          ? `The catalog may lack changes that were made after ${time}.`
          : `The catalog lacks changes that were made up to ${time}.`,
        lostObjects === 0
          ? 'All its objects still have their blocks.'
          : `${counted(lostObjects, 'object has', 'objects have')} lost blocks. \`copyset object lost\` lists them.`,
        consequences,
      ].join('\n');
      if (!(await confirm(text))) {
        const advice = 'Nothing was changed. Add --yes to accept the old catalog.';
        output.value({ accepted: false, oldCatalog, lostObjects }, () => `${text}\n${advice}\n`);
        return exitCodes.notMet;
      }
    }
    await service.acceptOldCatalog({});
    output.value({ accepted: true, oldCatalog }, () => 'Accepted. Garbage collection continues.\n');
    return exitCodes.ok;
  },
});

const takingWarning = 'If that site still exists, it would lose these volumes, and could lose its data.';

export const catalogTakeVolumes = defineCommand({
  name: 'catalog take-volumes',
  text: 'after a restore, take the volumes that a site has used with a later catalog',
  arguments: [],
  options: ['otherSiteIsGone', 'dir', 'json'],
  question: () => 'Is the other site gone for good?',
  previews: () => true,
  run: async ({ options: { dir, otherSiteIsGone } }, { connect, output, confirm }) => {
    const service = connect(dir);
    const { volumes } = await service.takeVolumes({ otherSiteIsGone });
    const uses = volumes.map(
      ({ volume, usedAtMs }) => `Another site used volume ${volume} until ${new Date(usedAtMs).toISOString()}.\n`,
    );
    const preview = uses.join('') + takingWarning;
    const isTaken = volumes.length > 0 && (otherSiteIsGone || (await confirm(preview)));
    if (isTaken && !otherSiteIsGone) await service.takeVolumes({ otherSiteIsGone: true });
    output.value({ taken: isTaken, volumes }, () => {
      if (volumes.length === 0) return 'No volume is withheld. There is nothing to take.\n';
      if (!isTaken) return `${preview}\nNothing was changed. If it is gone for good, add --other-site-is-gone.\n`;
      return `Took ${counted(volumes.length, 'volume')}. \`copyset status\` shows the next step.\n`;
    });
    return isTaken || volumes.length === 0 ? exitCodes.ok : exitCodes.notMet;
  },
});
