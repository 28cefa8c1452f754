// @module-tag slow
// @module-tag starts-first

/** The current code reads the PostgreSQL journal of each release. test/integration/old-instances has the fixtures. */

import { readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { ensureMemberKey } from '../../../broker/server/cluster/member-key.ts';
import { Postgres } from '../../fakes/cluster/postgres.ts';
import { serveInstance } from '../../fakes/instance/instance.ts';
import { operator, readProfile, refusal, workload } from '../../fakes/instance/instance-clients.ts';
import { lastmile } from '../../fakes/instance/instance-people.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { ACCEPTANCE_CHECKS } from '../../integration/old-instances/acceptance-checks.ts';
import { expectAuditTrail, expectFreezes, lastmileIn } from '../../integration/old-instances/audit-checks.ts';
import { connectJob, ESCROW, trustJobIssuer } from '../../integration/old-instances/ci-job.ts';
import { NETWORK_CHECKS } from '../../integration/old-instances/network-checks.ts';
import { expectAcceptedGap, POOL_CHECKS } from '../../integration/old-instances/pool-checks.ts';
import { copyFounder, originOf } from '../../integration/old-instances/pools-and-members.ts';
import { QUORUM_CHECKS } from '../../integration/old-instances/quorum-checks.ts';
import { redateRenewal } from '../../integration/old-instances/redate-renewal.ts';
import { RENEWAL_CHECKS } from '../../integration/old-instances/renewal-checks.ts';
import { RETRY_CHECKS } from '../../integration/old-instances/retry-checks.ts';
import {
  RELEASES,
  type StoredInstance,
  unpackInstance,
  WITH_ACCEPTANCES,
  WITH_NETWORKS,
  WITH_POOLS,
  WITH_QUORUMS,
  WITH_RETRIES,
} from '../../integration/old-instances/stored-instance.ts';

const EVENTUALLY = { timeout: 60_000 };

/** Restores a release's journal, and configures its broker and a new member. */
async function prepareCluster(commit: string, cleanup: AsyncDisposableStack) {
  const founder = await unpackInstance(`${commit}-cluster`);
  const { parent, made } = founder;
  cleanup.defer(() => rm(parent, { recursive: true }));
  const postgres = cleanup.use(await Postgres.start());
  await postgres.restore(join(parent, 'journal.dump'));
  const afterSnapshot = 'SELECT FROM lastmile.record WHERE version > (SELECT version FROM lastmile.snapshot)';
  expect((await postgres.primary.query(afterSnapshot)).length).toBeGreaterThan(10);

  const hosts = [`127.0.0.1:${postgres.primary.port}`];
  await editYaml(founder, (yaml) => yaml.setIn(['cluster', 'database', 'hosts'], hosts));
  if (made.job !== undefined) await trustJobIssuer(founder);
  if (made.since060 !== undefined) redateRenewal(founder);

  // The new member shares the founder's tokens and has no state: it can learn only from the journal.
  const joiner = { parent, made, ...(await copyFounder(founder, 'joiner')) };
  if (made.joiner === undefined) {
    const member = {
      origin: originOf('joiner'),
      public_key: await ensureMemberKey(join(joiner.directory, 'secrets/cluster.key')),
    };
    for (const broker of [founder, joiner])
      await editYaml(broker, (yaml) => yaml.addIn(['cluster', 'members'], member));
  } else {
    await editYaml(joiner, (yaml) => {
      for (const [setting, value] of Object.entries(made.joiner)) yaml.setIn(['cluster', setting], value);
    });
  }
  return { founder, joiner };
}

/** Starts both members, and returns the new one once it can spend. */
async function serveCluster(commit: string, cleanup: AsyncDisposableStack, program?: string) {
  const { founder, joiner } = await prepareCluster(commit, cleanup);
  for (const broker of [joiner, founder]) {
    cleanup.adopt(await serveInstance({ ...broker, program }), async (open) => void (await open.end()));
    await vi.waitFor(() => expectFreezes(broker), EVENTUALLY);
  }
  // After a database restore, brokers refuse to spend until they have heard from each other.
  await using payments = await workload(joiner, 'payments', { deadlineMs: 28_000 });
  const sign = () => payments.sign({ key: 'mint/few', algorithm: 'ES256', message: 'm' });
  await vi.waitFor(sign, EVENTUALLY);
  return joiner;
}

it.each(RELEASES)(
  'continues the cluster journal that release %s wrote, and a new broker rebuilds its state from it',
  { timeout: 180_000 },
  async (commit) => {
    await using cleanup = new AsyncDisposableStack();
    const { founder, joiner } = await prepareCluster(commit, cleanup);
    const { made } = founder;
    const serve = async (broker: StoredInstance) =>
      cleanup.adopt(await serveInstance(broker), async (open) => void (await open.end()));

    // The new member starts first, because the founder replaces the stored snapshot and records when it starts.
    const { controlPort } = await serve(joiner);
    await vi.waitFor(() => expectFreezes(joiner), EVENTUALLY);
    const running = await serve(founder);
    await expectAuditTrail(founder, `--as auditor --also 127.0.0.1:${controlPort}`);

    await using payments = await workload(joiner, 'payments', { deadlineMs: 28_000 });
    const message = Buffer.from(made.message, 'base64');
    // The release used two of three signatures, and seq 7.
    const sign = () => payments.sign({ key: 'mint/few', algorithm: 'ES256', message });
    // After a database restore, brokers refuse to spend until they have heard from each other.
    await expect.poll(sign, EVENTUALLY).toMatchObject({ version: 1 });
    expect((await refusal(sign())).reason).toBe('RATE_LIMITED');
    const stale = payments.signJwt({ key: 'mint/tokens', claims: { seq: 6 }, lifetimeSeconds: 300 });
    expect((await refusal(stale)).reason).toBe('POLICY_DENIED');

    const ciphertext = Buffer.from(made.ciphertext, 'base64');
    expect(Buffer.from((await payments.decrypt({ key: 'payments/data', ciphertext })).plaintext)).toEqual(
      message,
    );

    if (made.underWay !== undefined) {
      // The new member cancels a rotation that the release began.
      await lastmileIn(joiner, 'keys rotation roll-back rotating/paused --reason test --as operator');
      expect(await payments.sign({ key: 'rotating/paused', algorithm: 'ES256', message })).toMatchObject({
        version: 1,
      });
      await using admin = await operator(running);
      await expect
        .poll(async () => (await admin.audit('ListFindings', {})).findings)
        .toContainEqual(expect.objectContaining({ id: made.underWay.openFinding }));
    }

    if (made.job !== undefined) {
      // The release counted one of three guesses.
      await using job = await connectJob(joiner);
      const guess = { ...ESCROW, record: Buffer.from(made.job.escrow, 'base64'), passcode: 'wrong' };
      expect(await refusal(job.recover(guess))).toMatchObject({
        reason: 'CIPHERTEXT_REJECTED',
        metadata: { attempts_left: '1' },
      });
    }

    // This needs the switch-over, which a member appends to a journal that lacks it.
    const publicKey = await ensureMemberKey(join(joiner.parent, 'later.key'));
    const add = `cluster add --origin example.org/lastmile/later --public-key=${publicKey} --reason growth --as operator`;
    const { out, err } = await lastmile(joiner, add.split(' '));
    expect(out, err).toMatch(/^added_at: \d+$/m);
  },
);

describe.each(WITH_RETRIES)('a new member, an hour after release %s wrote the journal', (commit) => {
  const program = join(import.meta.dirname, '../../integration/old-instances/hour-later-lastmile.ts');
  const cleanup = new AsyncDisposableStack();
  let member: StoredInstance;

  beforeAll(async () => {
    member = await serveCluster(commit, cleanup, program);
  });
  afterAll(() => cleanup.disposeAsync());

  it('takes the pinned data ID', async () => {
    const id = (name: string) => readFile(join(member.parent, name, 'state/data-id'), 'utf8');
    expect(await id('joiner')).toBe(await id('instance'));
  });

  it.each(Object.entries(RETRY_CHECKS))('%s', (_, check) => check(member));

  if (!WITH_POOLS.includes(commit)) return;

  it.each(Object.entries(POOL_CHECKS))('%s', (_, check) => check(member));

  it("accepts a removed member's final log, and the gap of a lost one", async () => {
    const { control } = readProfile({ directory: join(member.parent, 'instance') }, 'auditor');
    await expectAcceptedGap(member, `--as auditor --also ${control} --also ./retired/audit`);
  });

  it('counts the ciphertexts in the final log, and names the member whose log is lost', async () => {
    await using admin = await operator(member);
    const outstanding = (key: string) => admin.admin('GetOutstanding', { key, version: 1 });
    expect(await outstanding('former/data')).toMatchObject({ total: 1 });
    expect(await outstanding('former/uncounted')).toMatchObject({
      total: 0,
      uncountedMembers: [originOf('lost')],
    });
  });

  it('refuses to add a removed member again', async () => {
    const publicKey = await ensureMemberKey(join(member.parent, 'retired.key'));
    const add = `cluster add --origin ${originOf('retired')} --public-key=${publicKey} --reason back --as operator`;
    expect(await lastmile(member, add.split(' '))).toMatchObject({
      code: 1,
      err: expect.stringContaining('is final'),
    });
  });

  if (!WITH_QUORUMS.includes(commit)) return;

  it.each(Object.entries(QUORUM_CHECKS))('%s', (_, check) => check(member));

  if (!WITH_ACCEPTANCES.includes(commit)) return;

  it.each(Object.entries(ACCEPTANCE_CHECKS))('%s', (_, check) => check(member));

  if (!WITH_NETWORKS.includes(commit)) return;

  it.each(Object.entries(NETWORK_CHECKS))('%s', (_, check) => check(member));
});

describe.each(WITH_QUORUMS)('a new member, with the renewal lines in the journal of release %s', (commit) => {
  const cleanup = new AsyncDisposableStack();
  let member: StoredInstance;

  beforeAll(async () => {
    member = await serveCluster(commit, cleanup);
  });
  afterAll(() => cleanup.disposeAsync());

  it.each(Object.entries(RENEWAL_CHECKS))('%s', (_, check) => check(member));
});
