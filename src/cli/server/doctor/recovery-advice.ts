/** The decisions of `copyset catalog recover`. This file has no I/O; examine-catalog.ts collects the facts. */

import { sh, withFlags } from '../../../base/shell.ts';
import { movedNodesAdvice } from '../../../contracts/admin/managed-members.ts';
import type { CatalogFinding, LostMajority } from '../../../store/offline/examine-catalog.ts';

export type Step = { readonly text: string; readonly loses?: string; readonly command?: string };
/** The steps are alternatives, and those that lose nothing come first. */
export type Advice = { readonly message: string; readonly steps: readonly Step[] };

/** The flags with which the operator has named the store and its database. Only some commands accept the latter. */
type Naming = { readonly flags: readonly string[]; readonly catalogFlags: readonly string[] };

export function adviseRecovery(found: CatalogFinding, { flags, catalogFlags }: Naming): Advice {
  const named = (line: string) => withFlags(line, sh`${flags}`);
  const copyset = (words: string, ...values: readonly string[]) => named(sh`copyset ${words.split(' ')} ${values}`);
  const restore = (engine = 'VOLUME') => copyset('catalog restore', engine, ...catalogFlags);
  return { message: found.message, steps: stepsFor(found, { named, copyset, restore }) };
}

type JournalLoss = Extract<CatalogFinding, { state: 'journals_lost' }>['loss'];

type Commands = {
  readonly named: (line: string) => string;
  readonly copyset: (...words: readonly string[]) => string;
  readonly restore: (engine: string | undefined) => string;
};

function stepsFor(found: CatalogFinding, commands: Commands): readonly Step[] {
  const { named, copyset, restore } = commands;
  switch (found.state) {
    case 'healthy':
    case 'node_excluded':
      return [];
    case 'degraded':
      return [{ text: 'The status has the details and the remedy.', command: copyset('status') }];
    case 'waiting': {
      const { hint, command } = found;
      return [{ text: `Next, ${command === undefined ? hint : hint.replace(command, () => named(command))}.` }];
    }
    case 'journal_damaged':
      return [{ text: 'Most journals are intact. A scrub repairs the others.', command: copyset('scrub') }];
    case 'database_damaged':
      return [
        { text: 'Stop the server, and rebuild the database. Nothing is lost.', command: copyset('catalog rebuild') },
      ];
    case 'journals_lost':
      return journalSteps(found.loss, commands);
    case 'majority_lost':
      return majoritySteps(found, commands);
    case 'members_damaged':
      return damageSteps(found.silent, commands);
    case 'volumes_withheld':
      return [
        { text: 'If the later catalog or its site still exists, stop this store and use that one.' },
        {
          text: 'Only if they are gone for good, take the volumes. The command shows their last use and asks first.',
          loses: 'the data of the other site, if it does still exist',
          command: copyset('catalog take-volumes'),
        },
      ];
    case 'old':
      return [
        { text: 'If the current catalog still exists, start the store on it. First copy out what clients wrote here.' },
        {
          text: 'Otherwise accept the old catalog. The command shows the loss and asks first.',
          loses: 'all objects and changes that only the current catalog has',
          command: copyset('catalog accept-old'),
        },
      ];
    case 'unsafe_to_stop':
      return [
        { text: 'Keep the server running: it may have the last usable catalog. If disks are missing, reconnect them.' },
        {
          text:
            'Otherwise stop all writers, and save each bucket in a new directory. Do not scrub. For a key that ' +
            `cannot be a file name, redirect \`${copyset('cat s3://BUCKET/KEY')}\` to a file. ` +
            'Only then stop the server, and ask for this diagnosis again.',
          command: copyset('sync s3://BUCKET NEW_DIRECTORY'),
        },
      ];
    case 'restore_unfinished':
      return [{ text: 'Repeat the restore with the same volume.', command: restore(found.engine) }];
    case 'lost':
      if (found.engine === undefined) return [reconnect, withoutCopy];
      return [reconnect, moveAside, { ...fromCopy, command: restore(found.engine) }, fromBackup];
    case 'no_store':
    case 'database_unreachable':
    case 'database_empty':
      return [...beforeRestore[found.state], { ...fromCopy, command: restore(found.engine) }, fromBackup];
    case 'stopped':
    case 'unknown':
    case 'needs_server':
    case 'loss_accepted':
    case 'other_store':
    case 'database_mismatch':
      return manualSteps[found.state].map((text) => ({ text }));
  }
}

const manualSteps = {
  stopped: ['Start the server, or all nodes that are left. Then run this command again.'],
  unknown: ["Read the server's log, and run this command again when the server answers or has stopped."],
  needs_server: ['Run this command on the server, with --dir or --config.'],
  loss_accepted: ['Start or restart the server. A server that is waiting for its journals continues by itself.'],
  other_store: ['Set the option catalog to the database of this store. Leave the other database as it is.'],
  database_mismatch: [
    'Check that the data directory and the disks belong to the same store.',
    'If the database is the wrong one, stop the server, move catalog/ out of the data directory, and keep it. ' +
      'Then run this command again.',
  ],
};

function journalSteps({ lost, kept, disksLeft }: JournalLoss, { copyset }: Commands): readonly Step[] {
  const list = (some: typeof lost) =>
    some.map(({ volume, path, problem }) => `${path ?? volume} (${problem})`).join(', ');
  const mounted = lost.filter(({ path = '' }) => disksLeft.includes(path));
  const absent = lost.filter((journal) => !mounted.includes(journal));
  const harmless = [
    absent.length > 0 && `Reconnect or mount these disks, which loses nothing: ${list(absent)}.`,
    mounted.length > 0 && `These disks are mounted, but have no usable journal: ${list(mounted)}.`,
    lost.length === 0 && 'Check that no disk was replaced by an older copy of itself.',
    absent.length === 0 && 'If the server still serves reads, copy the objects out before you stop it.',
  ];
  const hasDisk = disksLeft.length > 0;
  const action = hasDisk ? 'continue without them' : 'stop the server, and name an empty directory on a new disk';
  const newest = kept.newestObject === undefined ? '' : `; its newest object is from ${kept.newestObject}`;
  return [
    { text: harmless.filter((sentence) => sentence !== false).join(' ') },
    {
      text: `Only if the journals are lost for good, ${action}. The command shows the loss and asks first.`,
      loses: `the latest changes, if the remaining ${kept.source} lacks them${newest}`,
      command: copyset(hasDisk ? 'catalog accept-loss' : 'catalog accept-loss PATH'),
    },
  ];
}

function majoritySteps({ silent, hasEveryCommit }: LostMajority, { copyset }: Commands): readonly Step[] {
  const action = 'make a new cluster from what is left. The command shows the loss and asks first.';
  const changes = hasEveryCommit ? '' : 'the changes that no remaining member or copy has, and ';
  const loses = `${changes}objects that were only on lost disks`;
  if (silent.length === 0) {
    return [
      { text: "All nodes answer. If a member of etcd has failed, its node's log says why. Try to repair that." },
      { text: `Otherwise ${action}`, loses, command: copyset('catalog replace-etcd') },
    ];
  }
  const command = copyset('catalog replace-etcd --lost', silent.join());
  const ifMoved = movedNodesAdvice(copyset('node reconnect NEW_ADDRESSES'));
  return [
    { text: `Start or reconnect these nodes, which loses nothing: ${silent.join(', ')}. ${ifMoved}.` },
    { text: `Only if they are lost for good and switched off, ${action}`, loses, command },
  ];
}

function damageSteps(silent: readonly string[], { copyset }: Commands): readonly Step[] {
  const first =
    silent.length === 0
      ? 'Check the disks with the data directories. No majority of the members has an intact catalog.'
      : `Start these nodes, so that a majority can decide, which loses nothing: ${silent.join(', ')}.`;
  const lost = silent.length === 0 ? [] : ['--lost', silent.join()];
  return [
    { text: first },
    { text: `With a sole member, \`${copyset('catalog accept-loss')}\` shows whether deleting records loses less.` },
    {
      text: 'If the damage remains, continue with the newest intact member or copy. The command asks first.',
      loses: 'the changes that only damaged or lost members have',
      command: copyset('catalog replace-etcd --force', ...lost),
    },
  ];
}

const reconnect: Step = { text: "If any of the store's disks are missing, reconnect them, which loses nothing." };

const moveAside: Step = {
  text: 'Before a restore, stop the server, and move store.json and catalog/ out of the data directory.',
};

const withoutCopy: Step = {
  text: 'Otherwise leave this store as it is, and restore a backup into a new one; see docs/operating/back-up.md.',
  loses: 'all changes after that backup',
};

const fromDump: Step = {
  text: "If the database is lost for good, stop all nodes, and restore it with the database's own tools.",
  loses: 'all changes after its last dump',
};

const fromCopy: Step = {
  text:
    'If nothing newer is left, load the copy of the catalog that a volume may keep. This needs the root key. ' +
    'The disks of a single server keep no such copy.',
  loses: 'all changes after that copy: none if it had every commit, and otherwise usually those of the last minute',
};

const fromBackup: Step = {
  text: 'If there is no such copy, restore a backup into a new store; see docs/operating/back-up.md.',
  loses: 'all changes after that backup',
};

const beforeRestore = {
  no_store: [
    { text: 'Check --dir or --config, and mount the disk of the data directory.' },
    { text: 'If a single server has lost only that directory, start it with its configuration and all its volumes.' },
    { text: 'If another node of the site is left, run this command there. Then let this machine join again.' },
  ],
  database_unreachable: [
    { text: 'Start the database, and check its URL and firewalls. That loses nothing.' },
    fromDump,
  ],
  database_empty: [{ text: 'Check that the option catalog names the right database.' }, fromDump],
} satisfies Record<string, readonly Step[]>;
