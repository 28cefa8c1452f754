/** Implements `npm start`, which creates a development instance, serves it, and runs the demo client and the tour. */

import { once } from 'node:events';
import { join, relative } from 'node:path';
import { fileURLToPath } from 'node:url';
import { entryUrl } from '../../../../hsm-adapters/processes/isolation.ts';
import { startProcess } from '../../../../hsm-adapters/processes/start-process.ts';
import { escapeHidden } from '../../../../policy/names/display-text.ts';
import { GatewayError } from '../../../api/gateway/parent/listening-sockets.ts';
import { messageOf } from '../../../base/unknown.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import type { Log } from '../../../common/telemetry/log.ts';
import { DEFAULT_CONTROL_PORT, DEFAULT_WORKLOADS_PORT, hasInstance } from '../../../server/dev/instance.ts';
import { waitForStopSignal } from '../../../server/process/signals.ts';
import { type Service, startService } from '../../../server/serve.ts';
import { createDevelopmentInstance, warningsOnly } from '../init/development.ts';
import { assignFreePorts } from './free-ports.ts';
import { caveats, nextSteps } from './next-steps.ts';
import { serveTourInstance } from './tour/instance.ts';

interface DemoOptions {
  /** An absolute path. */
  readonly directory: string;
  readonly once: boolean;
}

interface Run extends DemoOptions {
  /** `directory` as the user would type it. */
  readonly shown: string;
  readonly log: Log;
  readonly stdout: NodeJS.WritableStream;
  readonly stopped: Promise<unknown>;
  readonly isStopped: () => boolean;
}

/** Keeps serving after the demo unless `options.once` is set. @throws CliError if a step fails */
export async function runDemo(
  options: DemoOptions,
  stdout: NodeJS.WritableStream,
  onResult?: (result: object) => void,
): Promise<void> {
  const log = warningsOnly();
  const { directory } = options;
  const shown = escapeHidden(relative(process.cwd(), directory)) || '.';
  // Install the handlers now, so that a signal during startup gives the same message as a later one.
  const stopped = waitForStopSignal(['SIGTERM', 'SIGINT', 'SIGHUP']);
  let isStopped = false;
  void stopped.then(() => {
    isStopped = true;
  });
  if (!(await hasInstance(directory))) {
    stdout.write(
      `Creating a development instance in ${shown}: certificates, two SoftHSM2 tokens, keys on both\n`,
    );
    await createDevelopmentInstance(
      { directory, workloadsPort: DEFAULT_WORKLOADS_PORT, controlPort: DEFAULT_CONTROL_PORT },
      log,
    );
  }
  const run = { ...options, shown, log, stdout, stopped, isStopped: () => isStopped };
  const hasPassed = !isStopped && (await demonstrate(run, onResult));
  if (isStopped) stdout.write(`\nStopped by ${await stopped}. The instance is kept in ${shown}.\n`);
  if (!hasPassed && (options.once || !isStopped))
    throw new CliError(
      EXIT.failed,
      isStopped ? 'the demonstration was interrupted' : 'the demonstration failed',
    );
}

/** Returns true if every step passed. Both brokers have stopped by then. */
async function demonstrate(run: Run, onResult?: (result: object) => void): Promise<boolean> {
  const { directory, stdout } = run;
  await using opened = new AsyncDisposableStack();
  const serving = opened.adopt(
    await startOnFreePorts(join(directory, 'lastmile.yaml'), run.log, stdout),
    (service) => service.stop(),
  );
  stdout.write(
    `Lastmile serves workloads on ${serving.addresses.workloads}, operators on ${serving.addresses.control}\n`,
  );
  const firstSteps = runClient('broker/cli/commands/demo/demo-client', directory, run);
  const tourDirectory = await runTour(opened, firstSteps, run);
  const hasPassed = (await firstSteps) && tourDirectory !== undefined;
  onResult?.({ directory, serving: serving.addresses, passed: hasPassed });
  if (run.isStopped()) return hasPassed;

  stdout.write(hasPassed ? '\nAll steps passed.\n' : '\nA step failed: see FAIL above.\n');
  const keepsServing = hasPassed && !run.once;
  if (keepsServing) stdout.write(nextSteps(directory, run.shown, tourDirectory));
  stdout.write(caveats(serving.alarms.map(({ summary }) => summary)));
  if (keepsServing) await Promise.race([run.stopped, serving.ended]);
  return hasPassed;
}

const TOUR_HEADING = '\nRules and maintenance, in a temporary instance with its own keys and approvers\n';

/** Prepares the tour's instance while `firstSteps` run, and then runs the tour. Returns its directory if it passed. */
async function runTour(
  opened: AsyncDisposableStack,
  firstSteps: Promise<unknown>,
  run: Run,
): Promise<string | undefined> {
  if (run.isStopped()) return undefined;
  const [instance] = await Promise.allSettled([
    serveTourInstance(opened, run.log),
    firstSteps.then(() => run.isStopped() || run.stdout.write(TOUR_HEADING)),
  ]);
  if (run.isStopped()) return undefined;
  if (instance.status === 'rejected') {
    run.stdout.write(`  FAIL  the instance did not start: ${escapeHidden(messageOf(instance.reason))}\n`);
    return undefined;
  }
  const hasPassed = await runClient('broker/cli/commands/demo/tour/tour-client', instance.value, run);
  return hasPassed ? instance.value : undefined;
}

/** Runs a client program against an instance, and returns true if all its checks pass. */
async function runClient(entry: string, directory: string, { stdout, stopped }: Run): Promise<boolean> {
  const client = startProcess(process.execPath, [fileURLToPath(entryUrl(entry)), directory], {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  void stopped.then(() => client.kill());
  // `pipe` would stop reading after a failed write, and block the client.
  client.stdout.on('data', (chunk: Buffer) => stdout.write(chunk));
  const [code] = (await once(client, 'close')) as [number | null];
  return code === 0;
}

/** Retries on EADDRINUSE, because two instances that start together can pick the same port. */
async function startOnFreePorts(
  configPath: string,
  log: Log,
  stdout: NodeJS.WritableStream,
): Promise<Service> {
  for (let attempt = 1; ; attempt++) {
    for (const { from, to } of await assignFreePorts(configPath))
      stdout.write(`${from} is in use by another program: changed it to ${to} in lastmile.yaml\n`);
    try {
      return await startService(configPath, log);
    } catch (error) {
      const isTaken = error instanceof GatewayError && error.code === 'EADDRINUSE';
      if (!isTaken || attempt === MAX_START_ATTEMPTS) throw error;
    }
  }
}

const MAX_START_ATTEMPTS = 5;
