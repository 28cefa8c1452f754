/** `npm run demo:incident [-- --once] [-- --out DIRECTORY]`: a synthetic week, a theft, the response and the console. */

import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { parseArgs } from 'node:util';
import { MAIN } from '../../fakes/instance/instance.ts';
import { prepareForTheft, respondToTheft } from './theft.ts';
import { Transcript } from './transcript.ts';
import { startInstanceWithWeek } from './week.ts';
import { WORKLOADS } from './workloads.ts';

const { values } = parseArgs({
  options: { once: { type: 'boolean' }, out: { type: 'string', default: 'incident-reports' } },
});
const interrupted = new AbortController();
// The handlers keep the process alive until it has stopped the broker and removed the instance.
for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(signal, () => interrupted.abort());
const transcript = new Transcript(interrupted.signal);

try {
  transcript.step('Create a development instance with a week of history');
  const instance = await startInstanceWithWeek({ prepare: prepareForTheft });
  await using _ = { [Symbol.asyncDispose]: async () => void (await instance.stop()) };
  transcript.say(
    `The week is synthetic: ${instance.syntheticCount} backdated entries of ${WORKLOADS.length} workloads.`,
  );
  transcript.say('From here on, every request, finding and command is real.');
  transcript.say(`Each command also gets: --instance ${instance.directory} --as operator`);
  await respondToTheft(instance, transcript, values.out);
  if (process.stdout.isTTY && values.once !== true) await serveConsole(instance.directory);
} catch (error) {
  process.exitCode = interrupted.signal.aborted ? 130 : 1;
  process.stderr.write(interrupted.signal.aborted ? '\nInterrupted.\n' : `\nFAILED: ${String(error)}\n`);
}

async function serveConsole(directory: string): Promise<void> {
  transcript.step('Explore the week and the incident. Ctrl-C also removes the instance');
  transcript.say('$ lastmile console --as operator');
  const args = [MAIN, 'console', '--instance', directory, '--as', 'operator'];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'inherit', 'inherit'] });
  interrupted.signal.addEventListener('abort', () => child.kill());
  const [code] = await once(child, 'close');
  if (code !== 0 && !interrupted.signal.aborted) throw new Error(`lastmile console exited with ${code}`);
}
