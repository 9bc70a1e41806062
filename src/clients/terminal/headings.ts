/** The headings of `copyset help --all`. A command whose first word is not here does not compile. */

/** Marks a command without subcommands. The help shows the text of that command. */
const single = undefined;

/** A group of commands has its description here. */
export const headings = {
  Run: {
    dev: single,
    serve: single,
    config: 'show the configuration',
    doctor: single,
    status: single,
    console: single,
    follow: single,
    plan: 'plan the capacity: how many servers you need, how full they get, and which failures they survive',
  },
  Objects: {
    ls: single,
    cp: single,
    sync: single,
    mv: single,
    cat: single,
    rm: single,
    du: single,
    import: single,
    export: single,
    lock: 'run a command while holding a lock, and list the locks',
    cache: 'keep values with a lifetime in a bucket',
  },
  Buckets: {
    bucket: 'create buckets and change their settings',
    mb: single,
    rb: single,
    lifecycle: 'check the rules that expire old data',
  },
  Access: {
    key: 'create access keys and say what each is allowed',
    role: 'give people, pods and access keys temporary credentials',
    encryption: 'create and rotate the keys that encrypt objects',
  },
  'Disks and nodes': {
    volume: 'manage the volumes (disks) that store the data',
    node: 'form a site with init and join; list, drain, replace and forget its nodes',
    balancer: single,
    scrub: single,
    object: 'show and verify the copies of an object, and list lost objects',
    format: 'enable new storage formats after an upgrade',
    clock: 'confirm a date that the store doubts',
  },
  Sites: {
    site: 'connect sites to a group, in which buckets can be replicated',
    edge: 'cache buckets on machines that are far away or not trusted',
    wait: single,
    conflicts: single,
    failover: single,
    failback: single,
    unreplicated: single,
  },
  'Backup and recovery': {
    backup: 'create, verify and restore backups',
    target: 'copy buckets continuously to other S3 services, HDFS or directories',
    undo: single,
    catalog: 'verify and rebuild the metadata',
  },
  'Machine learning': {
    checkpoint: 'keep the newest checkpoints of each run, and find the one to resume from',
    hub: 'use a bucket as a Hugging Face Hub for models and data sets',
    warmup: single,
    locate: single,
    shards: single,
    extender: single,
    bench: single,
  },
} as const;

type NamesIn<Entries> = {
  [Word in keyof Entries & string]: Entries[Word] extends string ? Word | `${Word} ${string}` : Word;
}[keyof Entries & string];

type Heading = keyof typeof headings;

export type CommandName = { [Each in Heading]: NamesIn<(typeof headings)[Each]> }[Heading];
