/** Implements `lastmile audit collect-yubihsm`, which copies a YubiHSM 2's key uses to a usage log. */

import { accessSync, constants } from 'node:fs';
import { resolve } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { type Command, InvalidArgumentError } from 'commander';
import { parseDuration } from '../../../../../../policy/names/duration.ts';
import { messageOf } from '../../../../../base/unknown.ts';
import { CliError, EXIT } from '../../../../../common/errors/cli-error.ts';
import { isLockHeld, lockPrivateFile } from '../../../../../common/fs/private-database.ts';
import { seconds } from '../../../../input/arguments.ts';
import type { Connection } from '../../../../runner/connections.ts';
import { commandsOf } from '../../../../runner/runner.ts';
import { jsonOption } from '../../../../shared/common-options.ts';
import type { CliContext } from '../../../../shared/context.ts';
import type { FlagsOf } from '../../../../shared/options.ts';
import { json, printable, write } from '../../../../shared/output.ts';
import { type Collected, Collector } from './collector.ts';
import { readDevice, readForceAudit, SETUP_PAGE } from './shell.ts';

const OPTIONS = {
  '--connector <url>': { help: 'URL of the yubihsm-connector', parse: connectorUrl, required: true },
  '--cacert <file>': 'CA certificate of an HTTPS connector',
  '--auth-key <id>': {
    help: 'authentication key with the capabilities get-log-entries and get-option, such as 3 or 0x0003',
    parse: objectId,
    required: true,
  },
  '--password-file <file>': { help: "file with that key's password", required: true },
  '--log <file>': { help: 'usage log to append to, as named in reconciliation.tokens', required: true },
  '--other-member-key <id>': {
    help: "another cluster member's authentication key, whose uses are left out (repeatable)",
    parse: (text: string, previous: readonly number[]) => [...previous, objectId(text)],
    default: [],
    defaultText: 'none',
  },
  '--interval <duration>': {
    help: 'time between readings',
    parse: interval,
    default: 1000,
    defaultText: '1s',
  },
  '--max-silence <duration>': {
    help: 'time without a reading after which the broker reports the collector as silent',
    parse: maxSilence,
    default: 60,
    defaultText: '1m',
  },
  '--once': 'read the device once and exit',
} as const;

type Flags = FlagsOf<typeof OPTIONS> & { readonly json?: boolean };
type Report = (event: 'collecting' | 'gap' | 'failing', message: string) => Promise<void>;

const NO_BROKER: Connection<unknown, undefined> = {
  addOptions: (command) => command.addOption(jsonOption()),
  open: (_context, _flags, use) => use(undefined),
};

export function addAuditCollectYubihsm(audit: Command, context: CliContext): void {
  commandsOf(audit, context)('collect-yubihsm', {
    summary: "copy a YubiHSM 2's key uses to a usage log",
    description: `Copy the key uses in a YubiHSM 2's log to a usage log, so that the broker can detect direct use of the device. Runs until it is stopped, needs yubihsm-shell, and changes nothing on the device. Prints one line per event, also with --json. Exit code 2 if the login, its capabilities or the device's options are wrong. See ${SETUP_PAGE}.`,
    options: OPTIONS,
    examples: [
      'lastmile audit collect-yubihsm --connector http://127.0.0.1:12345 --auth-key 3 --password-file collector.password --log uses.log',
    ],
    connection: NO_BROKER,
    async run(_, { flags }) {
      const path = resolve(context.cwd, flags.log);
      const collector = collectorOf(context, flags, path);
      using _lock = lock(path);
      const report = reporter(context, flags);
      if (flags.once === true) await announce(report, await collector.collect(), true);
      else await follow(collector, flags.interval, report);
    },
    json: () => undefined,
  });
}

function collectorOf(context: CliContext, flags: Flags, path: string): Collector {
  const settings = {
    connector: flags.connector,
    cacert: flags.cacert === undefined ? undefined : readable(context, '--cacert', flags.cacert),
    authKey: flags.authKey,
    passwordFile: readable(context, '--password-file', flags.passwordFile),
    timeoutMs: flags.maxSilence * 1000,
    searchPath: context.env['PATH'],
  };
  return new Collector({
    read: () => readDevice(settings),
    readForceAudit: () => readForceAudit(settings),
    path,
    otherMembers: flags.otherMemberKey,
    maxSilenceSeconds: flags.maxSilence,
  });
}

/** The error omits the name, in case it is the password itself. */
function readable(context: CliContext, option: string, name: string): string {
  const path = resolve(context.cwd, name);
  try {
    accessSync(path, constants.R_OK);
  } catch (error) {
    throw new CliError(
      EXIT.usage,
      `cannot read the file of ${option}: ${(error as NodeJS.ErrnoException).code}`,
    );
  }
  return path;
}

/** A second collector would repeat lines, which the broker would take for a bypass. */
function lock(path: string): Disposable {
  try {
    return lockPrivateFile(`${path}.lock`);
  } catch (error) {
    if (isLockHeld(error)) throw new CliError(EXIT.failed, `another collector is writing ${path}`);
    throw new CliError(EXIT.usage, `cannot write ${path}: ${messageOf(error)}`);
  }
}

/** Outlasts outages of the device and the disk. @throws CliError if only an operator can help */
async function follow(collector: Collector, intervalMs: number, report: Report): Promise<never> {
  let failure: string | undefined = '';
  for (;;) {
    const due = performance.now() + intervalMs;
    try {
      await announce(report, await collector.collect(), failure !== undefined);
      failure = undefined;
    } catch (error) {
      if (error instanceof CliError && error.exitCode === EXIT.usage) throw error;
      if (failure !== messageOf(error)) await report('failing', messageOf(error));
      failure = messageOf(error);
    }
    await sleep(Math.max(0, due - performance.now()));
  }
}

async function announce(report: Report, { serial, gap }: Collected, isFirst: boolean): Promise<void> {
  if (isFirst) await report('collecting', `YubiHSM ${serial}`);
  if (gap !== undefined) await report('gap', gap);
}

function reporter(context: CliContext, flags: Flags): Report {
  return (event, message) => {
    const time = new Date().toISOString();
    const line =
      flags.json === true
        ? json({ time, event, message }).replace(/\n */g, '')
        : printable(`${time} ${event}: ${message}`);
    return write(context.stdout, `${line}\n`);
  };
}

/** Only one process can hold the device over USB, so the collector and the module both need the connector. */
function connectorUrl(text: string): string {
  if (/^https?:\/\/[^\s/]/.test(text) && URL.canParse(text)) return text;
  throw new InvalidArgumentError('Give an http or https URL, such as http://127.0.0.1:12345.');
}

/** Refuses a leading zero, because a PIN writes the same ID in hex. */
function objectId(text: string): number {
  const id = Number(text);
  if (/^(?:[1-9]\d*|0x[0-9a-f]+)$/i.test(text) && id >= 1 && id < 0xffff) return id;
  throw new InvalidArgumentError('Give an ID from 1 to 65534, in decimal or as hex with 0x, such as 0x0003.');
}

/** A round of reconciliation waits only a few seconds for a heartbeat. */
function interval(text: string): number {
  const value = parseDuration(text) ?? 0;
  if (value < 100 || value > 3000) throw new InvalidArgumentError('Give 100ms to 3s.');
  return value;
}

function maxSilence(text: string): number {
  const value = seconds(text);
  if (value < 5 || value > 3600) throw new InvalidArgumentError('Give 5s to 1h.');
  return value;
}
