#!/bin/sh
// 2>/dev/null; exec node -- "$0" "$@"
// The shell runs the line above, and Node skips it. deploy/build/command-header.ts explains why.
/** The `lastmile-agent` command, which serves the protocols of existing software with one workload's keys. */

import { existsSync, readFileSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import { writeLogInBackground } from '../../common/fs/background-output.ts';
import { isClosedPipe, printOutput, standardError } from '../../common/fs/standard-streams.ts';
import { shownName } from '../../common/text/secret-path.ts';
import { exitNow } from '../exit-now.ts';
import {
  AGENT_OPTIONS,
  CONNECTION_OPTIONS,
  CONTEXT_OPTIONS,
  describeError,
  GENERAL_OPTIONS,
  isLogged,
  log,
} from './core/agent.ts';
import type { Service } from './core/service.ts';
import { readSettings, UsageError } from './core/settings.ts';
import { SOCKET_OPTIONS } from './core/sockets.ts';
import { runningAgentTarget } from './openpgp/running-agent.ts';
import { DAEMON_OPTIONS, EXEC_OPTIONS, runCommand, runDaemon, runOnce } from './run-services.ts';
import { COMMANDS, SERVICES } from './services.ts';

const SERVICE_OPTIONS = SERVICES.flatMap(({ options }) => options);
const EXEC = {
  name: 'exec',
  summary: 'Start the services, run a command with their variables, and clean up',
  usage: '-- COMMAND…',
  options: [...EXEC_OPTIONS, ...SERVICE_OPTIONS, ...SOCKET_OPTIONS],
};
const DAEMONS = SERVICES.map((service) => ({
  ...service,
  usage: '[SERVICE…]',
  options: [...service.options, ...DAEMON_OPTIONS, ...SOCKET_OPTIONS],
}));
const ALL = [EXEC, ...DAEMONS, ...COMMANDS];

function table(rows: readonly (readonly [string, string])[]): string {
  const width = Math.max(...rows.map(([name]) => name.length));
  return [...new Map(rows)].map(([name, text]) => `  ${name.padEnd(width)}  ${text}\n`).join('');
}

function help(command: (typeof ALL)[number] | undefined): string {
  if (command === undefined) {
    const commands = table(ALL.map(({ name, summary }) => [name, summary]));
    return `Usage: lastmile-agent COMMAND [OPTIONS]\n\nLet existing software use the keys of one Lastmile workload.\n\nCommands:\n${commands}\nFor a command's options, run lastmile-agent COMMAND --help.\n`;
  }
  const groups = [[...command.options, ...GENERAL_OPTIONS], CONTEXT_OPTIONS, CONNECTION_OPTIONS];
  const [own, context, connection] = groups.map((options) =>
    table(
      options.map((spec) => [
        `--${spec.name} ${spec.value ?? ''}`,
        `${spec.help}${spec.default ? ` (default: ${spec.default})` : ''}`,
      ]),
    ),
  );
  return `Usage: lastmile-agent ${command.name} [OPTIONS] ${command.usage}\n\n${command.summary}.\n\nOptions:\n${own}\nRequest context options:\n${context}\nConnection options:\n${connection}`;
}

function servicesNamed(names: readonly string[]): Service[] {
  return [...new Set(names.flatMap((name) => name.split(',')))].map((name) => {
    const service = SERVICES.find((known) => known.name === name);
    if (service !== undefined) return service;
    throw new UsageError(
      `unknown service \`${shownName(name)}\`: choose from ${SERVICES.map((known) => known.name).join(', ')}`,
    );
  });
}

async function main([name = '--help', ...args]: readonly string[]): Promise<number> {
  const command = ALL.find((known) => known.name === name);
  const own = args.includes('--') ? args.slice(0, args.indexOf('--')) : args;
  if (name === '--version') {
    // The manifest is one folder up in a clone, two in the client package and three in a release.
    const above = (folders: string): URL => new URL(`${folders}/package.json`, import.meta.url);
    const manifest = ['..', '../..'].map(above).find(existsSync) ?? above('../../..');
    await printOutput(`${JSON.parse(readFileSync(manifest, 'utf8')).version}\n`);
    return 0;
  }
  if (name === 'help' || [name, ...own].some((arg) => arg === '--help' || arg === '-h')) {
    await printOutput(help(command));
    return 0;
  }
  if (command === undefined) throw new UsageError(`unknown command \`${shownName(name)}\``);
  if (!('run' in command)) writeLogInBackground('lastmile-agent: %n lines of this log were dropped\n');
  const accepted = [...AGENT_OPTIONS, ...command.options, ...('start' in command ? SERVICE_OPTIONS : [])];
  const known = ALL.flatMap(({ options }) => options);
  // The running agent has read these variables, and their relative paths may not resolve from here.
  const env = name === 'openpgp' && runningAgentTarget() ? {} : process.env;
  const { settings, positionals } = await readSettings(args, accepted, known, env);
  if ('start' in command) return await runDaemon(servicesNamed([name, ...positionals]), settings);
  if ('run' in command) {
    await runOnce(settings, `lastmile-agent ${name}`, (open) => command.run(positionals, settings, open));
    return 0;
  }
  const only = servicesNamed(settings.list('only'));
  const services =
    only.length > 0 ? only : SERVICES.filter((service) => service.isConfigured?.(settings) ?? true);
  return await runCommand(services, settings, positionals);
}

// Under load, V8's defaults would add about 50 MiB to the young generation and 30 MiB to the old one.
setFlagsFromString('--semi-space-growth-factor=1 --heap-growing-percent=60');
// Without a listener, SIGUSR1 opens the inspector, which would expose the workload's private key.
process.on('SIGUSR1', () => undefined);
// From here on, a log that cannot be written does not stop the agent.
standardError();
process.exitCode = await main(process.argv.slice(2)).catch((error: unknown) => {
  if (!isLogged(error) && !isClosedPipe(error)) {
    log(`${describeError(error)}${error instanceof UsageError ? ' (see --help)' : ''}`);
  }
  return error instanceof UsageError ? 2 : 1;
});
// Exit once the log is written, even if a call is still retrying.
await standardError().flush();
exitNow();
