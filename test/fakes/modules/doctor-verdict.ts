/** Compares the verdict of `lastmile doctor` with what a broker does on the same token. */

import { expect } from 'vitest';
import { parse } from 'yaml';
import { diagnose } from '../../../broker/cli/commands/doctor/diagnose.ts';
import type { DoctorOptions, DoctorReport } from '../../../broker/cli/shared/doctor-report.ts';
import type { LastmileClient } from '../../../broker/client/client.ts';
import { ALGORITHMS, type Algorithm, purposeOf } from '../../../hsm-adapters/algorithms.ts';
import { runCommand } from '../commands/run-command.ts';
import { type RunningInstance, startInstance } from '../instance/instance.ts';
import { allowPayments, operator, tokenOf, untilStatus, workload } from '../instance/instance-clients.ts';
import { editYaml } from '../instance-config.ts';

export type Examined = Pick<DoctorOptions, 'module' | 'directory' | 'environment'> & Partial<DoctorOptions>;

const MESSAGE = Buffer.from('a message');

export function runDoctor(options: Examined): Promise<DoctorReport> {
  return diagnose({
    profile: undefined,
    label: undefined,
    serial: undefined,
    pinFile: undefined,
    config: undefined,
    initialise: undefined,
    sessions: 2,
    measureMs: 20,
    hangLimitMs: 90_000,
    ...options,
  });
}

export function workingAlgorithms({ verdict }: DoctorReport): readonly Algorithm[] {
  return ALGORITHMS.filter((name) => verdict?.algorithms.some((one) => one.works && one.algorithm === name));
}

/**
 * Starts a broker with doctor's settings, and tries every algorithm before and after a restart. The token takes the
 * place of the instance's first one, so its files must belong to the first worker's user.
 */
export async function expectBrokerAgrees(
  report: DoctorReport,
  options: Examined,
  cold = false,
): Promise<void> {
  // An unusable token gets no recommendation.
  const { module, label, directory, environment, pinFile, keys = [] } = options;
  const plain = {
    module,
    label,
    directory,
    environment,
    profile: report.profile.name,
    pin: { file: pinFile },
  };
  const token = report.recommended === undefined ? plain : parse(report.recommended).tokens[0];
  let instance = await startInstance({
    cold,
    prepare: async (directory) => {
      await editYaml({ directory }, (yaml) => yaml.setIn(['tokens', 0], { ...token, name: 'device' }));
      await allowPayments(directory, 'tries', 'tried/*');
    },
  });
  try {
    await untilStarted(instance);
    const added = await addKeys(instance, keys[0]?.label, workingAlgorithms(report));
    const before = await served(instance, added);
    await instance.end();
    instance = await instance.serveAgain();
    await untilStarted(instance);
    const after = await served(instance, before);
    expect(ALGORITHMS.filter((algorithm) => after.has(algorithm))).toEqual(workingAlgorithms(report));
  } finally {
    await instance.stop();
  }
}

async function untilStarted(instance: RunningInstance): Promise<void> {
  const admin = await operator(instance);
  await untilStatus(admin, (now) => tokenOf(now, 'device').state !== 'starting').finally(() => admin.close());
}

/** Returns each algorithm's key. RSA signatures share one if doctor judges them alike, to save time. */
async function addKeys(
  { directory }: RunningInstance,
  label: string | undefined,
  working: readonly Algorithm[],
) {
  const added = new Map<Algorithm, string>();
  const nameOf = (one: Algorithm) => (/^[RP]S\d/.test(one) ? `${one[0]}s-${working.includes(one)}` : one);
  for (const [name, algorithms] of Map.groupBy(ALGORITHMS, nameOf)) {
    const key = `tried/${name.toLowerCase()}`;
    const size = /^[RP]/.test(name) ? ' --modulus-bits 2048' : '';
    const how = label === undefined ? `create ${key}${size}` : `import ${key} --label ${label}`;
    const line = `keys ${how} --purpose ${purposeOf(algorithms[0]!)} --token device --instance ${directory}`;
    const { code } = await runCommand([
      ...line.split(' '),
      ...algorithms.flatMap((one) => ['--algorithm', one]),
    ]);
    if (code === 0) for (const algorithm of algorithms) added.set(algorithm, key);
  }
  return added;
}

async function served(instance: RunningInstance, keys: ReadonlyMap<Algorithm, string>) {
  const client = await workload(instance, 'payments');
  const working = new Map<Algorithm, string>();
  for (const [algorithm, key] of keys) {
    // Concurrent requests use several sessions.
    const requests = Array.from({ length: 4 }, () => works(client, key, algorithm).catch(() => false));
    if ((await Promise.all(requests)).every(Boolean)) working.set(algorithm, key);
  }
  client.close();
  return working;
}

async function works(client: LastmileClient, key: string, algorithm: Algorithm): Promise<boolean> {
  if (purposeOf(algorithm) === 'mac') return (await client.mac({ key, message: MESSAGE })).mac.length > 0;
  if (purposeOf(algorithm) === 'encrypt') {
    const { ciphertext } = await client.encrypt({ key, plaintext: MESSAGE });
    return MESSAGE.equals((await client.decrypt({ key, ciphertext })).plaintext);
  }
  const { signature } = await client.sign({ key, algorithm, message: MESSAGE });
  return (await client.verify({ key, algorithm, message: MESSAGE, signature })).valid;
}
