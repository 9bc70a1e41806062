/** The two lists of commands: one screen for new users, and the full list of `copyset help --all`. */

import { Help } from 'commander';
import { type Command, commandsOf } from '../clients/terminal/command.ts';
import { headings } from '../clients/terminal/headings.ts';

export const shortHelp = `Usage: copyset COMMAND [options]

Try it:
  dev           start an S3 store on this machine
  mb            create a bucket: copyset mb s3://models
  cp, sync      copy files and objects: copyset cp FILE s3://models/
  ls, cat, rm   list, print and delete objects
  status        say whether the data is safe, and what to do if it is not
  console       print a link that signs in to the web console

Run it in production:
  serve         start a server with a configuration file
  doctor        check the machine and the configuration
  bucket, key   manage buckets and access keys
  volume        add, drain and replace disks
  node          form a site of several machines with init and join
  site          connect sites, so that buckets can be replicated
  backup        create, verify and restore backups
  catalog       find out what is wrong with the metadata: catalog recover

\`copyset help --all\` lists all commands, and \`copyset help COMMAND\` explains
one. \`copyset --version\` prints the version.
`;

export function fullHelp(commands: readonly Command[], columns = 80): string {
  const layout = new Help();
  layout.helpWidth = columns;
  const nameWidth = Math.max(...commands.map(({ name }) => name.length));
  const sections = Object.entries(headings).map(([heading, entries]) => {
    const listed = Object.keys(entries).flatMap((word) => commandsOf(word, commands));
    const lines = listed.map(({ name, text }) => layout.formatItem(name, nameWidth, text, layout));
    return `${heading}:\n${lines.join('\n')}\n`;
  });
  return sections.join('\n');
}
