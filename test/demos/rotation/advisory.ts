/**
 * Simulates a vendor advisory: every key was generated on untrusted firmware. One plan rotates them all while both
 * tokens are updated, one token loses its keys, and the broker is killed halfway. While the plan continues, the PINs
 * are changed on tokens that lock after two wrong attempts, and the module files are swapped. Workloads use every key
 * throughout.
 */

import { createPublicKey, type KeyObject } from 'node:crypto';
import { join } from 'node:path';
import { setTimeout as pause } from 'node:timers/promises';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import {
  configureNextPins,
  installNextVersion,
  writeNextPins,
} from '../../fakes/instance/changing-tokens.ts';
import { runLastmile, startInstance } from '../../fakes/instance/instance.ts';
import { allowPayments, operator, workload } from '../../fakes/instance/instance-clients.ts';
import { initialiseAgain } from '../../fakes/instance/instance-tokens.ts';
import { FaultyCryptoki } from '../../fakes/modules/faulty-cryptoki.ts';
import { edit } from '../../fault/broker/harness.ts';
import { isSignedBy, MESSAGE, publicKeysOf } from './answers.ts';
import { faultsOf, type Request, type Row, Table } from './table.ts';
import { belowReplicaCount } from './zeroised-token.ts';

const SOFTHSM = '/usr/lib/softhsm/libsofthsm2.so';
const AFFECTED = 'born-on:firmware<7.8.4';
const ALGORITHMS = ['ES256', 'A256GCM', 'HS256', 'Ed25519'] as const;
/** A single broker is unavailable until it restarts, so workloads retry for this long. */
const PATIENCE = { deadlineMs: 120_000, maxAttempts: 1000 };
/** A plan is stuck if it rotates no key for this long. */
const STUCK_MS = 120_000;

interface AdvisoryReport {
  readonly rows: readonly Row[];
  /** One line for each failed final check. */
  readonly faults: readonly string[];
}

/** @param say receives the operator's commands and their output */
export async function advisory(count: number, say: (text: string) => void): Promise<AdvisoryReport> {
  await using opened = new AsyncDisposableStack();
  const device = () => opened.adopt(new FaultyCryptoki(SOFTHSM), (one) => one.remove());
  const devices = { a: device(), b: device() };
  let instance = await startInstance({
    fixedPorts: true,
    prepare: async (directory) => {
      await allowPayments(directory, 'fleet', 'fleet/**');
      configureNextPins(directory);
      for (const one of Object.values(devices)) {
        one.flash(7, 7);
        one.lockAfter = 2;
        standBefore(one, join(directory, 'lastmile.yaml'));
      }
    },
  });
  opened.defer(async () => void (await instance.stop()));
  const { directory } = instance;
  const lastmile = async (line: string): Promise<void> => {
    const printed = await runLastmile([...line.split(' '), '--instance', directory, '--as', 'operator']);
    say(`$ lastmile ${line}\n${printed}`);
  };
  let admin = opened.use(await operator(instance));
  const keys = Array.from({ length: count }, (_, i) => ({
    key: `fleet/${i}`,
    algorithm: ALGORITHMS[i % ALGORITHMS.length]!,
  }));
  say(`making ${count} keys on two tokens with firmware 7.7`);
  for (const { key, algorithm } of keys)
    await admin.admin(
      'CreateKey',
      { key, algorithms: [algorithm], tokens: ['a', 'b'] },
      { deadlineMs: 30_000 },
    );
  const table = new Table();
  const load = opened.use(
    await useAll(opened.use(await workload(instance, 'payments', PATIENCE)), keys, table),
  );

  // Without --no-wait, the plan would wait an hour for a connection lost in the kill, unaware that its client has
  // reconnected.
  await lastmile(
    `rotate start ${AFFECTED} --no-wait --overlap 1s --at-most ${Math.ceil(count / 8)} --keep 0 --deadline 1h --reason advisory`,
  );
  for (const { name: token, serial, mode } of (await admin.admin('ListTokens', {})).tokens) {
    await lastmile(`tokens drain ${token} --wait --reason update`);
    devices[token as keyof typeof devices].flash(7, 9);
    const now = token === 'b' ? await initialiseAgain({ directory, token }) : serial;
    await lastmile(`tokens readmit ${token} --accept ${now}/7.9/${mode} --reason updated`);
  }
  const { verifierKey } = await admin.audit('GetCheckpoint', {});
  await lastmile('audit rotate-key --overlap 1s --reason advisory');
  const { open } = await planHas(admin, ({ replaced }) => replaced >= count / 2);
  await instance.end('SIGKILL');
  say(`the broker is killed with ${open} keys to go`);
  instance = await instance.serveAgain();
  say('the broker is back');
  admin = opened.use(await operator(instance));
  await lastmile('rotate status');
  writeNextPins(directory, 'a', 'b');
  await lastmile('tokens change-pin a b --others-hold --reason advisory');
  const installed = Object.values(devices).map(({ module }) => installNextVersion(module));
  await lastmile('tokens swap-module a b --trial 1s --reason advisory');
  await planHas(admin, (plan) => plan.open === 0);
  await lastmile('rotate status');
  await lastmile(`rotate plan ${AFFECTED}`);
  await load[Symbol.asyncDispose]();

  const { forecast } = await admin.admin('PlanRotations', {
    settings: { selectors: [AFFECTED], withUnknown: true },
  });
  const { keys: versions } = await admin.admin('ListKeyVersions', { withFirmware: true });
  const isGood = (name: string): boolean =>
    versions
      .flatMap(({ key, state, madeOnFirmware }) => (key === name && state === 'active' ? madeOnFirmware : []))
      .join() === '7.9';
  await lastmile(`audit verify --verifier-key ${verifierKey}`);
  const wrongPins = devices.a.wrongPins + devices.b.wrongPins;
  say(`the lock counters have moved by ${wrongPins}`);
  const { tokens } = await admin.admin('ListTokenChanges', {});
  const faults = [
    ...(wrongPins === 0 ? [] : [`${wrongPins} wrong PINs were tried`]),
    ...tokens.flatMap(({ token, pinStep, moduleSha256 }, i) =>
      pinStep === 'done' && moduleSha256 === installed[i] ? [] : `token ${token} has its old PIN or module`,
    ),
    ...faultsOf(table.rows, PATIENCE.maxAttempts),
    ...(open === 0 ? ['the plan was over before the broker was killed'] : []),
    ...(await belowReplicaCount(admin)).map((id) => `below its replica count: ${id}`),
    ...[...keys, { key: 'lastmile/log' }].flatMap(({ key }) =>
      isGood(key) ? [] : `not on good firmware alone: ${key}`,
    ),
    ...forecast!.order.map((id) => `a second plan selects ${id}`),
  ];
  return { rows: table.rows, faults };
}

/** Puts the shim in front of the first configured token that still uses SoftHSM directly. */
function standBefore({ module, environment }: FaultyCryptoki, config: string): void {
  const variables = Object.entries(environment).map(([name, value]) => ` ${name}: ${value},`);
  edit(
    config,
    /module: \S*libsofthsm2\S*([\s\S]*?environment: \{)/,
    `module: ${module}$1${variables.join('')}`,
  );
}

async function planHas(
  admin: ControlClient,
  isReached: (plan: { replaced: number; open: number }) => boolean,
) {
  for (let last = { replaced: 0, at: performance.now() }; ; await pause(100)) {
    const plan = (await admin.admin('ListRotationPlans', {})).plans[0]!;
    if (isReached(plan)) return plan;
    if (plan.replaced > last.replaced) last = { replaced: plan.replaced, at: performance.now() };
    if (performance.now() - last.at > STUCK_MS)
      throw new Error(
        `the plan is stuck: ${JSON.stringify(await admin.admin('ListRotationPlans', { plan: plan.id }))}`,
      );
  }
}

/** Uses the keys round-robin, with four concurrent requests, until disposed. */
async function useAll(
  client: LastmileClient,
  keys: readonly { readonly key: string; readonly algorithm: (typeof ALGORITHMS)[number] }[],
  table: Table,
): Promise<AsyncDisposable> {
  const ended = new AbortController();
  const { signal } = ended;
  // The verifier watches its keys, and fetches a version only if the watch has not delivered it yet.
  const told = new Map<string, readonly KeyObject[]>();
  const isTold = Promise.withResolvers<void>();
  const follow = async (): Promise<void> => {
    for await (const news of client.watchKeys({ signal })) {
      for (const { key, versions } of news.keys)
        for (const { version, jwks } of versions.filter((one) => !told.has(`${key}@${one.version}`)))
          told.set(
            `${key}@${version}`,
            jwks.map((jwk) => createPublicKey({ key: jwk, format: 'jwk' })),
          );
      isTold.resolve();
    }
  };
  const following = follow();
  await Promise.race([following, isTold.promise]);
  const oldest = new Map<string, Uint8Array>();
  const requestOf =
    ({ key, algorithm }: (typeof keys)[number]): Request =>
    async (counted) => {
      if (algorithm === 'HS256') {
        const { mac, version } = await client.mac({ key, message: MESSAGE }, counted);
        return (await client.verifyMac({ key, version, message: MESSAGE, mac }, counted)).valid;
      }
      if (algorithm === 'A256GCM') {
        const { ciphertext } = await client.encrypt({ key, plaintext: MESSAGE }, counted);
        if (!oldest.has(key)) oldest.set(key, ciphertext);
        const read = await Promise.all(
          [ciphertext, oldest.get(key)!].map((one) => client.decrypt({ key, ciphertext: one }, counted)),
        );
        return read.every(({ plaintext }) => MESSAGE.equals(plaintext));
      }
      const { signature, version } = await client.sign({ key, algorithm, message: MESSAGE }, counted);
      const publicKeys = told.get(`${key}@${version}`) ?? (await publicKeysOf(client, key, version));
      return publicKeys.some((one) => isSignedBy(one, MESSAGE, signature));
    };
  let turn = 0;
  const lanes = Array.from({ length: 4 }, async () => {
    while (!signal.aborted) {
      const next = keys[turn++ % keys.length]!;
      await table.count(`uses of ${next.algorithm} keys`, requestOf(next));
    }
  });
  return {
    [Symbol.asyncDispose]: async () => {
      ended.abort();
      await Promise.all([following, ...lanes]);
    },
  };
}
