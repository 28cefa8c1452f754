/** Defines `lastmile console`, which serves the read-only web console until it is interrupted. */

import { type Command, InvalidArgumentError } from 'commander';
import type { CommandOptions } from '../../base/command-hint.ts';
import { CliError, EXIT } from '../../common/errors/cli-error.ts';
import type { Backend } from '../../console/page.ts';
import { clientOf, withHistory } from '../investigation/query/open-history.ts';
import { commandsOf } from '../runner/runner.ts';
import { type ConnectionFlags, withConnection } from '../shared/connection.ts';
import type { CliContext } from '../shared/context.ts';
import { failureReportOf } from '../shared/failure.ts';
import type { FlagsOf } from '../shared/options.ts';
import { write } from '../shared/output.ts';

const OPTIONS = {
  '--port <number>': { help: 'port on 127.0.0.1 (default: any free port)', parse: portNumber },
} as const;

export function addConsole(program: Command, context: CliContext): void {
  commandsOf(program, context)('console', {
    description:
      'Serve a read-only web console on this machine. Prints an address that works once, and queries the broker with your identity. Runs until it is interrupted; run it again to get a new address. For operators and auditors.',
    options: OPTIONS,
    examples: ['lastmile console --as operator'],
    connection: { addOptions: withConnection, open: serveUntilStopped },
    timeoutSeconds: 30,
    run: async (address) => ({ address }),
    text: ({ address }) =>
      `Open the console: ${address}\nThe address works once. Press Ctrl-C to stop; run this command again for a new address.\n`,
  });
}

/** Each page opens its own connection to the broker. */
async function serveUntilStopped<T>(
  context: CliContext,
  flags: ConnectionFlags & FlagsOf<typeof OPTIONS>,
  announce: (address: string) => Promise<T>,
  command: Command,
): Promise<T> {
  const { serveConsole } = await import('../../console/server.ts');
  const { onProgress: _onProgress, onResponse: _onResponse, ...quiet } = context;
  const backend: Backend = {
    withClient: (use, onCaveat) =>
      withHistory({ ...quiet, onCaveat, onStaleness: onCaveat }, flags, undefined, (opened) =>
        use(clientOf(opened), opened.history),
      ),
    failureOf: failureReportOf,
    commandOptions: commandOptions(command),
  };
  // Reports a wrong profile now. Every other failure is shown on the page, where a reload can clear it.
  await backend
    .withClient(
      async () => undefined,
      () => undefined,
    )
    .catch((error: unknown) => {
      if (error instanceof CliError) throw error;
    });
  const onBug = (error: unknown): void => void write(context.stderr, `error: ${(error as Error).stack}\n`);
  await using server = await serveConsole(backend, flags.port ?? 0, onBug).catch(
    (cause: NodeJS.ErrnoException) => {
      throw new CliError(EXIT.failed, `cannot listen on port ${flags.port ?? 0}: ${cause.code}`, {
        advice: 'choose another port, or omit --port',
        cause,
      });
    },
  );
  const stopped = new Promise((resolve) => process.once('SIGINT', resolve).once('SIGTERM', resolve));
  const announced = await announce(server.address);
  await stopped;
  return announced;
}

function portNumber(text: string): number {
  if (/^\d{1,5}$/.test(text) && Number(text) <= 65_535) return Number(text);
  throw new InvalidArgumentError('Give a port from 0 to 65535.');
}

/** Repeats the options that select the broker. It omits the identity, because an action may need another role. */
function commandOptions(command: Command): CommandOptions {
  const typed = ['instance', 'control'].filter((name) => command.getOptionValueSource(name) === 'cli');
  return Object.fromEntries(typed.map((name) => [name, command.getOptionValue(name)]));
}
