/** Governance, limits and approvals stay enforced across a real handover. */

import { randomBytes, verify } from 'node:crypto';
import { readFileSync, writeFileSync } from 'node:fs';
import { appendFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { Builds, upgrade } from '../../fakes/instance/builds.ts';
import type { RunningInstance } from '../../fakes/instance/instance.ts';
import {
  operator,
  PAYMENTS,
  refusal,
  status,
  tokenOf,
  untilStatus,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { edit, isRunning } from '../../fault/broker/harness.ts';
import { startTreasury, writeProfiles } from '../../integration/approvals/treasury.ts';

const KEYS = ['stuck/limited', 'stuck/approved'] as const;
const [LIMITED, APPROVED] = KEYS;
const POLICY = `  - { id: twice, workloads: ["${PAYMENTS}"], keys: [${LIMITED}], operations: [sign], limits: [{ max: 2, per: 1d, by: key }] }
  - { id: once, workloads: ["${PAYMENTS}"], keys: [${APPROVED}], operations: [sign], quorum: { approvals: 1, of: treasury, within: 1h } }
  - { id: public, workloads: ["${PAYMENTS}"], keys: ["stuck/*"], operations: [verify] }
governance: { approvals: 2, of: treasury, within: 1d }
`;
const message = Buffer.from('a message');
const builds = new Builds();
let instance: RunningInstance;
let client: LastmileClient;
let admin: ControlClient;

beforeAll(async () => {
  const treasury = await startTreasury(async (directory) => {
    edit(join(directory, 'lastmile.yaml'), /sessions: 4\n/g, 'sessions: 4\n    hang_limit: 8s\n');
    await appendFile(join(directory, 'policy.yaml'), POLICY);
  });
  instance = await builds.adopt(treasury.instance);
  await writeProfiles(instance);
  client = await workload(instance, 'payments', { maxAttempts: 1, deadlineMs: 60_000 });
  admin = await operator(instance);
});

afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
  builds[Symbol.dispose]();
});

it('an upgrade is refused if lastmile.yaml adds an administrator without the approval that `governance` requires', async () => {
  const file = join(instance.directory, 'lastmile.yaml');
  const before = readFileSync(file);
  onTestFinished(() => writeFileSync(file, before));
  const { pid } = await admin.admin('GetUpgrade', {});
  edit(file, /^administrators:\n/m, 'administrators:\n  - spiffe://example.org/human/mallory\n');
  expect((await upgrade(instance)).err).toMatch(
    /administrators: .*governance.*human\/mallory.*policy propose/,
  );
  expect(await admin.admin('GetUpgrade', {})).toMatchObject({ pid, state: 'failed' });
});

it('an upgrade is refused if lastmile.yaml enables self-signed clients without the approval that `governance` requires', async () => {
  const file = join(instance.directory, 'lastmile.yaml');
  const before = readFileSync(file);
  onTestFinished(() => writeFileSync(file, before));
  await appendFile(file, 'attestation: { self_signed: true }\n');
  expect((await upgrade(instance)).err).toMatch(/^(?!.*trust bundle).*attestation.self_signed decides who/s);
});

it('calls stuck on a token during an upgrade fail with an unknown outcome, and retries do not use limits or approvals twice', async () => {
  const sign = (key: string, requestId = randomBytes(16)) =>
    client.sign({ key, algorithm: 'ES256', message }, { requestId });
  // The log's key is on token a.
  for (const key of KEYS)
    await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: ['ES256'], tokens: ['b'] });
  const { approval = '' } = (await refusal(sign(APPROVED))).metadata;
  const approve = `approvals approve ${approval} --instance . --as alice --ssh-key approvers/alice --yes`;
  expect(await typeIn(instance.directory, approve.split(' '))).toMatchObject({ code: 0 });

  const calls = KEYS.map((key) => ({ key, id: randomBytes(16) }));
  const { workerPid } = tokenOf(await status(admin), 'b');
  expect(workerPid).toBeGreaterThan(0);
  onTestFinished(() => void (isRunning(workerPid) && process.kill(workerPid, 'SIGCONT')));
  const stuck: Promise<unknown>[] = [];
  const ended = await builds.upgradeHalting(instance, 'ready', async () => {
    process.kill(workerPid, 'SIGSTOP');
    stuck.push(...calls.map(({ key, id }) => refusal(sign(key, id))));
    await untilStatus(admin, (now) => tokenOf(now, 'b').inFlight >= calls.length);
  });
  expect(ended, ended.err).toMatchObject({ code: 0 });
  expect(await Promise.all(stuck)).toMatchObject([{ performed: 'unknown' }, { performed: 'unknown' }]);

  // The stuck calls consumed the approval and half of the limit. Once both are exhausted, only retries with their
  // request IDs succeed.
  await sign(LIMITED);
  expect((await refusal(sign(LIMITED))).reason).toBe('RATE_LIMITED');
  expect((await refusal(sign(APPROVED))).reason).toBe('APPROVAL_REQUIRED');
  for (const { key, id } of calls) {
    const { signature } = await sign(key, id);
    const publicKey = { key: (await client.getPublicKey({ key })).pem, dsaEncoding: 'ieee-p1363' } as const;
    expect(verify('sha256', message, publicKey, signature)).toBe(true);
  }
});
