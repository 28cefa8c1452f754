/** Runs services until the agent is stopped, or for the duration of one command. */

import { type ChildProcess, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, mkdtempSync, rmSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { basename, join } from 'node:path';
import { setTimeout } from 'node:timers/promises';
import { printInBackground } from '../../common/fs/background-output.ts';
import { CANCEL_SIGNALS, withdrawOnCancel } from '../cancellation.ts';
import { type Agent, log, openAgent } from './core/agent.ts';
import type { Service, Variables } from './core/service.ts';
import { type OptionSpec, type Settings, UsageError } from './core/settings.ts';
import { type RunningService, serve } from './core/sockets.ts';
import { forwardSignals, ignoreApplicationSignals, stopSignal } from './signals.ts';

const PRINT_WAIT_MS = 3000;

export const DAEMON_OPTIONS: readonly OptionSpec[] = [
  { name: 'socket', value: 'PATH', help: 'the socket of a single service' },
  { name: 'socket-dir', value: 'DIR', help: 'folder for SERVICE.sock (default: $XDG_RUNTIME_DIR/lastmile)' },
];

export const EXEC_OPTIONS: readonly OptionSpec[] = [
  { name: 'only', value: 'SERVICE', multiple: true, help: 'start only these services' },
];

async function withServices<T>(
  services: readonly Service[],
  agent: Agent,
  socketOf: (service: Service) => string,
  use: (variables: Variables, addresses: readonly string[]) => Promise<T>,
): Promise<T> {
  const running: RunningService[] = [];
  try {
    for (const service of services) running.push(await serve(service, agent, socketOf(service)));
    return await use(
      Object.assign({}, ...running.map(({ variables }) => variables)),
      running.flatMap(({ addresses }) => addresses),
    );
  } finally {
    for (const { stop } of running) stop();
    agent.client.close();
  }
}

function shellLine([name, value]: [string, Variables[string]]): string {
  const quote = (text: string): string => `'${text.replaceAll("'", "'\\''")}'`;
  if (value === undefined) return `unset ${name}\n`;
  return `export ${name}=${typeof value === 'string' ? quote(value) : `"$(cat ${quote(value.file)})"`}\n`;
}

/** Prints the clients' variables as shell commands once the sockets listen, and serves until it is stopped. */
export async function runDaemon(services: readonly Service[], settings: Settings): Promise<number> {
  ignoreApplicationSignals();
  const socket = settings.text('socket');
  const runtime = process.env['XDG_RUNTIME_DIR'];
  const folder = settings.text('socket-dir') ?? (runtime && join(runtime, 'lastmile'));
  if (socket !== undefined && services.length > 1)
    throw new UsageError('--socket is for a single service: give --socket-dir');
  if (!socket && !folder)
    throw new UsageError('give --socket or --socket-dir, because XDG_RUNTIME_DIR is not set');
  const agent = await openAgent(settings, 'lastmile-agent');
  const socketOf = ({ name }: Service): string => socket ?? join(folder!, `${name}.sock`);
  const stopped = stopSignal();
  return await withServices(services, agent, socketOf, async (variables, addresses) => {
    // The sockets work without this output.
    const printed = printInBackground(Object.entries(variables).map(shellLine).join('')).catch(
      (error: Error) => log(`cannot write standard output: ${error.message}`),
    );
    // A script may read the variables as soon as it sees the next line.
    await Promise.race([printed, setTimeout(PRINT_WAIT_MS)]);
    log(`listening on ${addresses.join(', ')}`);
    await stopped;
    return 0;
  });
}

/** Runs a one-shot command, which calls `open` if it needs the broker. */
export async function runOnce<T>(
  settings: Settings,
  tool: string,
  run: (open: () => Promise<Agent>) => Promise<T>,
): Promise<T> {
  let agent: Agent | undefined;
  let finish: (() => Promise<void>) | undefined;
  try {
    return await run(async () => {
      agent = await openAgent(settings, tool);
      finish = withdrawOnCancel(agent.client, log);
      return agent;
    });
  } finally {
    await finish?.();
    agent?.client.close();
  }
}

/** Runs the command with the services' variables. @returns its exit code, by the shell's conventions */
export async function runCommand(
  services: readonly Service[],
  settings: Settings,
  [program, ...args]: readonly string[],
): Promise<number> {
  if (program === undefined) throw new UsageError('give a command: lastmile-agent exec -- COMMAND…');
  const agent = await openAgent(settings, basename(program));
  let onStart: (child: ChildProcess) => void;
  const started = new Promise<ChildProcess>((resolve) => (onStart = resolve));
  forwardSignals(started);
  const folder = mkdtempSync(join(tmpdir(), 'lastmile-agent-'));
  // The sockets' own mode then decides who may connect.
  if (settings.text('socket-group') !== undefined) chmodSync(folder, 0o711);
  const socketOf = ({ name }: Service): string => join(folder, `${name}.sock`);
  try {
    return await withServices(services, agent, socketOf, async (variables) => {
      // SIGHUP may be the command's reload signal, so it cancels the job only if it ends the command.
      const finish = withdrawOnCancel(agent.client, log, ['SIGINT', 'SIGTERM']);
      const env = { ...process.env };
      for (const [name, value] of Object.entries(variables))
        env[name] = typeof value === 'object' ? value.secret : value;
      const child = spawn(program, args, { stdio: 'inherit', env });
      if (child.pid !== undefined) {
        // The reload command inherits it.
        process.env['LASTMILE_CHILD_PID'] = String(child.pid);
        onStart(child);
      }
      try {
        const [code, signal] = (await once(child, 'exit')) as [number | null, NodeJS.Signals];
        await finish(CANCEL_SIGNALS.includes(signal));
        return code ?? 128 + constants.signals[signal];
      } catch (error) {
        const { code } = error as NodeJS.ErrnoException;
        log(`cannot run ${program}: ${code === 'ENOENT' ? 'command not found' : code}`);
        return code === 'ENOENT' ? 127 : 126;
      }
    });
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}
