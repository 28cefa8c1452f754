/** The steps applied to the cluster under load. Each resolves to a summary of its result, or rejects if it fails. */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { LastmileError } from '../../../broker/client/client.ts';
import type { ClusterBroker } from '../../fakes/cluster/cluster.ts';
import type { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { type Load, MESSAGE, SIGNING, until } from './load.ts';

export type Brokers = readonly [ClusterBroker, ClusterBroker, ClusterBroker];

/** Neither is used by the load. */
const FROZEN = 'payments/webhook';
const NIGHTLY = 'payments/data';

async function run(broker: ClusterBroker, line: string, ...codes: readonly number[]) {
  const ended = await broker.type(line);
  if (![0, ...codes].includes(ended.code))
    throw new Error(`${line} ended with ${ended.code}:\n${ended.out}${ended.err}`);
  return ended;
}

/** Returns the failure reason, or undefined if the call succeeded. */
async function reasonOf(call: Promise<unknown>): Promise<string | undefined> {
  try {
    await call;
    return undefined;
  } catch (error) {
    if (error instanceof LastmileError) return error.reason;
    throw error;
  }
}

async function clientsOf(opened: AsyncDisposableStack, brokers: readonly ClusterBroker[]) {
  const clients = await Promise.all(
    brokers.map((broker) => broker.workload('payments', { deadlineMs: 60_000 })),
  );
  return clients.map((client) => opened.use(client));
}

export async function spread(brokers: Brokers, load: Load): Promise<string> {
  await until('all brokers have signed', () => load.versions.size === brokers.length);
  await until(
    'all brokers are known to serve',
    async () => (await brokers[0].type('status --all')).code === 0,
  );
  return `${load.versions.size} brokers sign behind one address`;
}

/** @param withinMs from the command until the last broker has refused */
export async function freeze(brokers: Brokers, withinMs: number): Promise<string> {
  await using opened = new AsyncDisposableStack();
  const clients = await clientsOf(opened, brokers);
  const admin = opened.use(await brokers[0].operator());
  const ask = () =>
    Promise.all(clients.map((client) => reasonOf(client.mac({ key: FROZEN, message: MESSAGE }))));
  const [before] = await Promise.all([ask(), admin.admin('ListFreezes', {})]);
  if (before.some(Boolean)) throw new Error(`refused before the freeze: ${before.join(', ')}`);
  let confirmed = 0;
  admin.onConfirmation = (confirmation) => {
    confirmed = confirmation.confirmed.length;
  };
  const begun = performance.now();
  await admin.admin('Freeze', { kind: 'key', subject: FROZEN, reason: 'drill' });
  const after = await ask();
  const tookMs = Math.ceil(performance.now() - begun);
  const refusing = after.filter((reason) => reason === 'KEY_UNUSABLE').length;
  const seen = `${confirmed} confirm and ${refusing} refuse, within ${tookMs} ms`;
  if (Math.min(confirmed, refusing) < brokers.length || tookMs > withinMs)
    throw new Error(`it came late: ${seen}`);
  await run(brokers[1], `unfreeze key ${FROZEN} --reason over`);
  return seen;
}

export async function rotate(brokers: Brokers, load: Load): Promise<string> {
  await using admin = await brokers[1].operator();
  const asked = { key: SIGNING, reason: 'a year old', overlapSeconds: 0, keepSeconds: 0, noWait: true };
  const version = (await admin.admin('RotateKey', asked, { deadlineMs: 60_000 })).rotation?.version;
  await until('all sign with the next version', () =>
    [...load.versions.values()].every((one) => one === version),
  );
  return `all brokers sign with version ${version}`;
}

export async function changePin(brokers: Brokers, front: FaultyCryptoki): Promise<string> {
  const { out } = await run(brokers[2], 'tokens change-pin a --reason routine');
  if (!out.includes('all other brokers are up to date')) throw new Error(out);
  const changes = front.calls('C_SetPIN');
  if (changes !== 1) throw new Error(`the PIN was changed ${changes} times`);
  return 'changed once, and all brokers have the new one';
}

/**
 * A typo breaks the rule of a job with no recent requests. Simulation cannot detect that, but the first rollout stage
 * does.
 */
export async function stageAndGoBack(brokers: Brokers): Promise<string> {
  const [first] = brokers;
  await using opened = new AsyncDisposableStack();
  const clients = await clientsOf(opened, brokers);
  const admin = opened.use(await first.operator());
  const text = await readFile(join(first.directory, 'policy.yaml'), 'utf8');
  await writeFile(join(first.directory, 'next.yaml'), text.replace(`[${NIGHTLY}]`, '[payments/date]'));
  const proposed = await run(first, 'policy propose next.yaml --reason tidying --json');
  const { policyHash } = JSON.parse(proposed.out) as { policyHash: string };
  await run(
    first,
    `policy activate --hash ${policyHash} --stage 1,all --hold 10m --detach --reason tidying`,
    5,
  );
  const stage = async () => (await admin.admin('GetPolicyStage', {})).stage!;
  const job = () =>
    Promise.all(clients.map((client) => reasonOf(client.encrypt({ key: NIGHTLY, plaintext: MESSAGE }))));
  await until('the first stage has begun', async () => (await stage()).state !== 'preparing');
  const refusing = new Set<number>();
  await until('the stage has ended', async () => {
    for (const [i, reason] of (await job()).entries()) if (reason !== undefined) refusing.add(i);
    return (await stage()).state !== 'holding';
  });
  const { state, finding } = await stage();
  if (state !== 'went-back' || refusing.size !== 1)
    throw new Error(`${state}, ${refusing.size} brokers refused: ${finding}`);
  await until('the job is served by all again', async () => !(await job()).some(Boolean));
  return 'a mistyped rule refuses a job at 1 broker, and is taken back by itself';
}

export async function kill(brokers: Brokers, load: Load): Promise<string> {
  const [killed, other] = brokers;
  await killed.kill();
  await load.more(3);
  const { code, err } = await run(other, `freeze key ${FROZEN} --reason drill`, 5);
  if (code !== 5 || !err.includes(`not confirmed by ${killed.origin}`))
    throw new Error(`a freeze does not name it: ${err}`);
  return 'its clients move; a freeze names it, with exit code 5';
}

export async function comeBack([killed]: Brokers): Promise<string> {
  await killed.start();
  await using client = await killed.workload();
  const reason = await reasonOf(client.mac({ key: FROZEN, message: MESSAGE }));
  if (reason !== 'KEY_UNUSABLE')
    throw new Error(`the freeze came late: its first answer is ${reason ?? 'a MAC'}`);
  return 'its first answer goes by the freeze that it had missed';
}
