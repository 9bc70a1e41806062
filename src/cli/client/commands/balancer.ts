import { systemClock } from '../../../base/clock.ts';
import { sh } from '../../../base/shell.ts';
import { askForPool } from '../../../clients/balancer/ask-sites.ts';
import { type Balancer, refuse, settingNames } from '../../../clients/balancer/balancer.ts';
import { haproxy } from '../../../clients/balancer/haproxy.ts';
import { install } from '../../../clients/balancer/install.ts';
import { lvs } from '../../../clients/balancer/lvs.ts';
import { nginx } from '../../../clients/balancer/nginx.ts';
import { describePool } from '../../../clients/balancer/pool.ts';
import { type WatchEvent, watch } from '../../../clients/balancer/watch.ts';
import { exitCodes } from '../../../clients/terminal/command.ts';
import type { Output } from '../../../clients/terminal/print.ts';
import { stopSignal } from '../../common/catch-interrupts.ts';
import { defineCommand } from '../options/table.ts';

const balancers = new Map<string, Balancer>(Object.entries({ nginx, haproxy, lvs }));

export const balancerCommand = defineCommand({
  name: 'balancer',
  text: 'print the configuration of a load balancer for the live nodes; --watch keeps it up to date',
  arguments: [{ name: 'kind', text: '`nginx`, `haproxy` or `lvs`' }],
  options: [...settingNames, 'file', 'reload', 'watch', 'dir', 'json'],
  run: async ({ args: [kind = ''], options }, { connect, adminUrls, output, terminal }) => {
    const balancer = balancers.get(kind) ?? refuse(`unknown load balancer ${kind}; choose nginx, haproxy or lvs`);
    balancer.checkSettings(options);
    const { file, reload = sh`systemctl reload-or-restart ${balancer.service}` } = options;
    if (file === undefined && (options.watch || options.reload !== undefined))
      refuse('--watch and --reload need --file with the path of the configuration');
    const { dir, secondSite } = options;
    if (secondSite.length > 0 && adminUrls.length === 0)
      refuse('--second-site needs --admin-url with the admin API of the first site');
    const admin = connect(dir);
    const secondAdmin = secondSite.length === 0 ? undefined : connect(dir, secondSite);
    if (file !== undefined && options.watch) {
      const beginningAtOthers = (urls: readonly string[]) =>
        urls.slice(1).map((_, at) => connect(dir, [...urls.slice(at + 1), ...urls.slice(0, at + 1)]));
      const admins = [admin, ...beginningAtOthers(adminUrls)];
      const secondAdmins = secondAdmin && [secondAdmin, ...beginningAtOthers(secondSite)];
      const watching = { balancer, file, reload, settings: options, admins, secondAdmins, clock: systemClock };
      for await (const event of watch(watching, { signal: stopSignal() })) report(event, output);
      return exitCodes.ok;
    }
    const pool = await askForPool((ask) => ask(admin, {}), secondAdmin && ((ask) => ask(secondAdmin, {})), options);
    const configuration = balancer.render(pool, options);
    if (file !== undefined) {
      await install({ balancer, settings: options, file, reload }, pool, configuration);
      report({ event: 'reloaded', pool }, output);
    } else if (options.json) {
      output.value({ ...pool, configuration }, () => configuration);
    } else {
      // Other commands print JSON in a pipe, but this output is meant to be redirected into a file.
      terminal.out(configuration);
      if (!terminal.outIsTerminal) for (const note of pool.notes) output.note(note);
    }
    return exitCodes.ok;
  },
});

function report(event: WatchEvent, output: Output): void {
  const time = new Date(systemClock.wallMs()).toISOString();
  output.value({ time, ...event }, () => `${time} ${describe(event)}\n`);
}

function describe(event: WatchEvent): string {
  if (event.event === 'reloaded') return [`Reloaded with ${describePool(event.pool)}.`, ...event.pool.notes].join(' ');
  return event.event === 'failed' ? `The configuration stays as it is: ${event.message}` : 'Following the nodes again.';
}
