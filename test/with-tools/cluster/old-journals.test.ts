/** The current code reads the PostgreSQL journal of each release. test/integration/old-instances has the fixtures. */

import { cp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { ensureMemberKey } from '../../../broker/server/cluster/member-key.ts';
import { serveInstance } from '../../fakes/instance.ts';
import { BILLING, operator, refusal, workload } from '../../fakes/instance-clients.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { Postgres } from '../../fakes/postgres.ts';
import { expectAuditTrail, lastmileIn } from '../../integration/old-instances/audit-checks.ts';
import { connectJob, ESCROW, trustJobIssuer } from '../../integration/old-instances/ci-job.ts';
import {
  RELEASES,
  type StoredInstance,
  unpackInstance,
} from '../../integration/old-instances/stored-instance.ts';

const EVENTUALLY = { timeout: 60_000 };

it.each(RELEASES)(
  'continues the cluster journal that release %s wrote, and a new broker rebuilds its state from it',
  { timeout: 180_000 },
  async (commit) => {
    await using cleanup = new AsyncDisposableStack();
    const founder = await unpackInstance(`${commit}-cluster`);
    const { parent, made } = founder;
    cleanup.defer(() => rm(parent, { recursive: true }));
    const postgres = cleanup.use(await Postgres.start());
    await postgres.restore(join(parent, 'journal.dump'));
    const afterSnapshot =
      'SELECT FROM lastmile.record WHERE version > (SELECT version FROM lastmile.snapshot)';
    expect((await postgres.primary.query(afterSnapshot)).length).toBeGreaterThan(10);

    await editYaml(founder, (yaml) => {
      yaml.setIn(['cluster', 'database', 'hosts'], [`127.0.0.1:${postgres.primary.port}`]);
      for (const [i, name] of ['a', 'b'].entries())
        yaml.setIn(['tokens', i, 'directory'], join(founder.directory, 'tokens', name));
    });
    if (made.job !== undefined) await trustJobIssuer(founder);
    const serve = async (broker: StoredInstance) =>
      cleanup.adopt(await serveInstance(broker), async (open) => void (await open.end()));

    // The new member shares the founder's tokens and has no state: it can learn only from the journal.
    const joiner = { parent, made, directory: join(parent, 'joiner') };
    const origin = 'example.org/lastmile/joiner';
    await cp(founder.directory, joiner.directory, {
      recursive: true,
      filter: (path) => !/\/instance\/(state|audit|tokens|secrets\/cluster\.key)$/.test(path),
    });
    const member = {
      origin,
      public_key: await ensureMemberKey(join(joiner.directory, 'secrets/cluster.key')),
    };
    await editYaml(joiner, (yaml) => yaml.setIn(['audit', 'origin'], origin));
    for (const broker of [founder, joiner])
      await editYaml(broker, (yaml) => yaml.addIn(['cluster', 'members'], member));

    // The new member starts first, because the founder replaces the stored snapshot and records when it starts.
    const { controlPort } = await serve(joiner);
    await expect
      .poll(() => lastmileIn(joiner, 'freezes --as operator'), EVENTUALLY)
      .toMatchObject([{ subject: BILLING, reason: 'a laptop' }]);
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

    if (made.underWay === undefined) return;
    // The new member cancels a rotation that the release began.
    await lastmileIn(joiner, 'keys rotation roll-back rotating/paused --reason test --as operator');
    expect(await payments.sign({ key: 'rotating/paused', algorithm: 'ES256', message })).toMatchObject({
      version: 1,
    });
    await using admin = await operator(running);
    await expect
      .poll(async () => (await admin.audit('ListFindings', {})).findings)
      .toContainEqual(expect.objectContaining({ id: made.underWay.openFinding }));

    if (made.job === undefined) return;
    // The release counted one of three guesses.
    await using job = await connectJob(joiner);
    const guess = { ...ESCROW, record: Buffer.from(made.job.escrow, 'base64'), passcode: 'wrong' };
    expect(await refusal(job.recover(guess))).toMatchObject({
      reason: 'CIPHERTEXT_REJECTED',
      metadata: { attempts_left: '1' },
    });
  },
);
