/** Rotates and revokes every kind of key under load. Workloads and verifiers must see no disruption. */

import { setTimeout as pause } from 'node:timers/promises';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { issuingCa } from '../../fakes/certificates/issuing-ca.ts';
import { operator, workload } from '../../fakes/instance/instance-clients.ts';
import { startPublishingInstance, trustInstance } from '../../fakes/instance/publishing-instance.ts';
import { startPythonVerifier } from '../../fakes/key-use/python-verifier.ts';
import { verifyAudit } from '../../fault/broker/harness.ts';
import { approverKeyRound } from './approver-key.ts';
import { certificateLoad } from './certificate-load.ts';
import { changeConfiguration } from './files/configuration.ts';
import { replaceTlsFiles } from './files/tls.ts';
import { replaceWebhookSecret } from './files/webhook.ts';
import { AUDIENCE, ENCRYPTING, Loads, MAC, MINTING, SIGNING } from './loads.ts';
import { logKeyRound } from './log-key.ts';
import { pinAndModule } from './pin-and-module.ts';
import type { Row } from './table.ts';
import { upgradeBroker } from './upgraded-broker.ts';
import { zeroiseAndReadmit } from './zeroised-token.ts';

export interface RotateAllReport {
  readonly rows: readonly Row[];
  /** Versions that were in use, by key. */
  readonly versions: Readonly<Record<string, number>>;
  readonly isLogSound: boolean;
}

/** Slightly longer than verifiers may cache keys. */
const OVERLAP_SECONDS = 11;
/** For an operator's call that waits while six keys, one of them RSA, are generated under load. */
const GENERATING = { deadlineMs: 30_000 };

/** @param rounds how often each key is replaced */
export async function rotateAll(rounds: number): Promise<RotateAllReport> {
  using tokens = pinAndModule();
  const instance = await startPublishingInstance(['publication', 'pages'], tokens.prepare);
  const trustAsUsual = trustInstance(instance.directory);
  const client = await workload(instance, 'payments');
  const admin = await operator(instance);
  try {
    const loads = new Loads(client, `${instance.origin}/payments`);
    await using python = startPythonVerifier(instance, AUDIENCE);
    const replaceApproverKeys = await approverKeyRound(instance.directory, admin, client, loads.table);
    using ca = await issuingCa(instance, client);
    await using certificates = certificateLoad(ca, admin, loads.table);
    const running = loads.run(python);
    const replaceLogKey = await logKeyRound(instance.origin, admin, client, loads.table);
    const versions = new Map<string, number>();
    for (let round = 0; round < rounds; round++) {
      await changeConfiguration(instance, admin);
      await replaceTlsFiles(instance, admin, loads.table);
      await replaceWebhookSecret(instance, admin, client, loads.table);
      await Promise.all([replaceEach(admin, versions), certificates.replaceIssuer(versions)]);
      await tokens.replace(instance, admin);
      for (const key of [SIGNING, MAC, ...MINTING]) await giveUp(admin, key, versions);
      await Promise.all([replaceLogKey(), replaceApproverKeys()]);
      await moveAway(admin, loads);
      await upgradeBroker(instance);
      await Promise.all([zeroiseAndReadmit(instance, admin, 'b'), certificates.certifyNext()]);
    }
    await certificates.end();
    loads.end();
    await running;
    await loads.checkAll(admin);
    const { isSound } = JSON.parse(await verifyAudit(instance)) as { isSound: boolean };
    return { rows: loads.rows, versions: Object.fromEntries(versions), isLogSound: isSound };
  } finally {
    trustAsUsual();
    admin.close();
    client.close();
    await instance.stop();
  }
}

/** Rotates the keys concurrently. Only keys that verifiers fetch over HTTPS get an overlap. */
async function replaceEach(admin: ControlClient, versions: Map<string, number>): Promise<void> {
  const begin = async (key: string, overlapSeconds: number): Promise<void> => {
    const { rotation } = await admin.admin(
      'RotateKey',
      {
        key,
        reason: 'a year old',
        overlapSeconds,
        keepSeconds: 0,
      },
      GENERATING,
    );
    versions.set(key, rotation?.version ?? 0);
  };
  await Promise.all([
    ...[SIGNING, ENCRYPTING, MAC].map((key) => begin(key, 0)),
    ...MINTING.map((key) => begin(key, OVERLAP_SECONDS)),
  ]);
  while ((await admin.admin('ListRotations', {})).rotations.length > 0) await pause(200);
}

/** Marks the only active version as compromised, which activates a successor. */
async function giveUp(admin: ControlClient, key: string, versions: Map<string, number>): Promise<void> {
  const { versions: known } = await admin.admin('GetKey', { key });
  const version = known.findLast(({ state }) => state === 'active')!.version;
  const { active } = await admin.admin(
    'CompromiseKeyVersion',
    { key, version, reason: 'incident' },
    GENERATING,
  );
  versions.set(key, active);
}

/** Re-encrypts the data of compromised versions under their successor, then disables their decryption. */
async function moveAway(admin: ControlClient, loads: Loads): Promise<void> {
  const { versions } = await admin.admin('GetKey', { key: ENCRYPTING });
  const reason = 'incident';
  const lost = versions.filter(({ state }) => ['active', 'deactivated'].includes(state));
  for (const { version } of lost)
    await admin.admin('CompromiseKeyVersion', { key: ENCRYPTING, version, reason, stillDecrypt: true });
  await loads.reEncryptAll();
  for (const { version } of lost)
    await admin.admin('CompromiseKeyVersion', { key: ENCRYPTING, version, reason });
}
