/** Measures ES256 through p11-kit-client.so and `lastmile-agent` against the SDK, and the agent's memory. */

import { execFile, execFileSync } from 'node:child_process';
import { symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { connect } from '../broker/client/client.ts';
import { startAgent } from '../test/fakes/agent/agent.ts';
import { connection, FULL_PATH_KEYS, startBenchInstance } from './bench-instance.ts';
import { promised, runClosedLoop, type Sample } from './closed-loop.ts';
import { proportionalMib } from './linux-processes.ts';
import { compileDirectClient, inRounds, type NetworkSettings, rateRows, ratioRow } from './network-hsm.ts';
import type { Row } from './targets.ts';

const ROOT = fileURLToPath(new URL('../', import.meta.url));
const IN_FLIGHT = 16;
const WARM_UP_SECONDS = 4;

export async function agentRows(settings: NetworkSettings): Promise<readonly Row[]> {
  await using resources = new AsyncDisposableStack();
  const [{ key, algorithm }] = FULL_PATH_KEYS;
  const instance = await startBenchInstance(settings.program, undefined, [FULL_PATH_KEYS[0]]);
  resources.defer(async () => void (await instance.stop()));
  const { directory } = instance;
  const args = ['pkcs11', '--instance', directory, '--as', 'payments'];
  const agent = await startAgent(args, [process.execPath, packagedAgent(directory)]);
  resources.defer(async () => void (await agent.stop()));
  const sdk = resources.use(await connect(connection(instance, 'payments')));
  const client = compileDirectClient(directory);
  const module = `/usr/lib/${execFileSync('gcc', ['-print-multiarch'], { encoding: 'utf8' }).trim()}/pkcs11/p11-kit-client.so`;
  const digest = Buffer.alloc(32, 1);

  const scenarios = {
    agent_sdk: (seconds: number) =>
      runClosedLoop(
        { inFlight: IN_FLIGHT, seconds },
        promised(() => sdk.sign({ key, algorithm, digest })),
      ),
    async agent_pkcs11(seconds: number): Promise<Sample> {
      const clientArgs = [module, 'any', algorithm, IN_FLIGHT, seconds, 0, key].map(String);
      const { stdout } = await promisify(execFile)(client, clientArgs, { env: agent.env });
      return { operations: Number(stdout), seconds, latenciesMs: new Float64Array(), failures: {} };
    },
  };
  await inRounds({ ...settings, seconds: WARM_UP_SECONDS, rounds: 1 }, scenarios);
  const samples = await inRounds(settings, scenarios);
  return [
    ...rateRows(samples),
    ratioRow('agent_pkcs11_vs_sdk', samples.agent_pkcs11, samples.agent_sdk),
    { measure: 'agent_pss_mib', value: proportionalMib(agent.pid), unit: 'MiB' },
  ];
}

/** The memory target applies to the package. From source, the agent also loads the type stripper. */
function packagedAgent(directory: string): string {
  const packed = execFileSync(process.execPath, [join(ROOT, 'deploy/pack-client.ts'), directory], {
    encoding: 'utf8',
  });
  execFileSync('tar', ['-xzf', packed.trim(), '-C', directory]);
  symlinkSync(join(ROOT, 'node_modules'), join(directory, 'package/node_modules'));
  return join(directory, 'package/client/agent/main.js');
}
