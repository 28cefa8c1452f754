// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { startApprovalCluster } from '../../test/fakes/approvals/approval-cluster.ts';
import {
  ApprovalFixture,
  approvalRequirement,
  failureOf,
  SETTLE,
} from '../../test/fakes/approvals/approval-fixture.ts';
import { once } from '../../test/fakes/cluster/memory-cluster.ts';
import { createPageApprovals } from '../api/approver-pages/server/page-approvals.ts';
import { BearerReplay } from '../server/recovery/bearer-tokens.ts';
import { StateDifferences } from '../server/recovery/differences.ts';
import { ApprovalRows } from '../state/tables/approval-rows.ts';
import { BearerRows } from '../state/tables/bearer-rows.ts';
import { RunActors } from './run-actors.ts';

const [ALICE, BOB, CAROL, OUTSIDER] = [0, 1, 2, 9];
const YEAR_MS = 365 * 86_400_000;
const BOUND = { bind: ['pipeline_id'] };
const tokens = (user, run = { pipeline_id: '7' }, issuer = 'gitlab') => [
  { issuer, claims: { ...run, user_id: String(user) } },
];
const jobBy = (user, more = {}, quorum = BOUND) =>
  approvalRequirement('release', { claimSets: tokens(user), ...more }, quorum);

function linkAll(at, issuer = 'gitlab') {
  for (const [i, { id, approver }] of at.people.entries())
    at.approvers.set(id, { ...approver, alsoActsAs: [{ issuer, claim: 'user_id', value: String(i) }] });
  at.groups.set('treasury', new Set(at.people.slice(0, 3).map(({ id }) => id)));
  at.reload();
}

let fixture: ApprovalFixture;
let issuers: string[];
beforeEach(async () => {
  issuers = ['gitlab', 'other'];
  fixture = await ApprovalFixture.start({ hasIssuer: (name) => issuers.includes(name) });
  linkAll(fixture);
});
afterEach(() => fixture.close());

const attest = (claimSets, state = fixture.db) =>
  new RunActors({ state, policy: () => fixture.policy }).recordApprovers(claimSets);

async function expectBarred(who, request = jobBy(OUTSIDER, { key: 'another/key' })) {
  const id = await fixture.ask(request);
  await expect(fixture.approve(id, who)).rejects.toThrow('started this run');
  return id;
}

describe('an approver who acted in a run', () => {
  it.each(['run_id', 'pipeline_id'])(
    'cannot approve another rule and key with the same %s',
    async (claim) => {
      await fixture.ask(jobBy(CAROL, { claimSets: tokens(CAROL, { [claim]: '7' }) }, {}));
      fixture.meanings.set('second', 'rule');
      const other = jobBy(
        OUTSIDER,
        { key: 'another/key', claimSets: tokens(OUTSIDER, { [claim]: '7' }) },
        {},
      );
      const id = await expectBarred(CAROL, { ...other, allowance: { ...other.allowance, rule: 'second' } });
      const pages = createPageApprovals({
        service: fixture.service,
        policy: () => fixture.policy,
        isFrozen: () => false,
      });
      expect((await pages.get({ approver: fixture.people[CAROL].id }, id)).whyNot).toContain(
        'started this run',
      );
    },
  );

  it.each([
    ['another run', tokens(OUTSIDER, { pipeline_id: '70' })],
    ['the same id at another issuer', tokens(OUTSIDER, undefined, 'other')],
  ])('can approve %s', async (_, claimSets) => {
    await fixture.ask(jobBy(CAROL));
    const request = jobBy(OUTSIDER, { claimSets });
    await fixture.approve(await fixture.ask(request), ALICE, CAROL);
    expect((await fixture.service.take(request)).use).toBe(1);
  });

  it('loses an earlier vote, which the others are asked to replace', async () => {
    const id = await fixture.ask(jobBy(OUTSIDER));
    await fixture.approve(id, ALICE, BOB);
    expect(await fixture.ask(jobBy(BOB))).toBe(id);
    expect(await fixture.ask(jobBy(OUTSIDER))).toBe(id);
    await vi.waitFor(
      async () => {
        await fixture.service.tick();
        expect(fixture.notices.map(({ kind }) => kind)).toContain('vote-lost');
      },
      { timeout: 30_000 },
    );
    expect(fixture.log.entries.at(-1).detail.why).toBe('its approver acted in the run');
    await fixture.approve(id, CAROL);
    expect((await fixture.service.take(jobBy(BOB))).id).toBe(id);
  });

  it("does not lend that run their vote on another run's request", async () => {
    const other = jobBy(OUTSIDER, { claimSets: tokens(OUTSIDER, { pipeline_id: '8' }) }, {});
    const id = await fixture.ask(other);
    await fixture.approve(id, ALICE, BOB);
    await attest(tokens(BOB));
    expect(await fixture.ask(jobBy(OUTSIDER, {}, {}))).not.toBe(id);
    expect((await fixture.service.take(other)).id).toBe(id);
  });

  it.each(['withdrawal', 'expiry'])('stays barred after %s, pruning and a restart', async (ending) => {
    const id = await fixture.ask(jobBy(CAROL));
    if (ending === 'withdrawal') await fixture.service.withdraw(id, { spiffeId: SETTLE });
    fixture.now += YEAR_MS;
    await fixture.service.tick();
    new ApprovalRows(fixture.db).prune(fixture.now + 1);
    new BearerRows(fixture.db).bind([[]], fixture.now);
    await fixture.restart();
    expect(await fixture.seen(id)).toBeUndefined();
    await expectBarred(CAROL);
  });

  it('is barred by a link that is added later', async () => {
    linkAll(fixture, 'other');
    await fixture.ask(jobBy(CAROL));
    linkAll(fixture);
    await expectBarred(CAROL);
  });

  it('stays barred when the issuer is renamed, while the others can approve', async () => {
    await attest(tokens(CAROL));
    issuers = ['renamed'];
    linkAll(fixture, 'renamed');
    const request = jobBy(OUTSIDER, { claimSets: tokens(OUTSIDER, undefined, 'renamed') });
    await fixture.approve(await expectBarred(CAROL, request), ALICE, BOB);
    expect((await fixture.service.take(request)).use).toBe(1);
  });

  it('is barred if a broker that records no actors opened their request', async () => {
    await fixture.ask(jobBy(CAROL));
    fixture.db.sql('DELETE FROM bearer').run();
    await fixture.restart();
    await fixture.service.tick();
    await expectBarred(CAROL);
  });

  it('is recovered from the audit entry of the attestation', async () => {
    expect(await attest(tokens(OUTSIDER))).toEqual([]);
    const bound = await attest(tokens(CAROL));
    fixture.db.sql('DELETE FROM bearer').run();
    const replay = new BearerReplay(new BearerRows(fixture.db));
    replay.replayEntry({ kind: 'attestation', leaf: 0, time: '2030-01-01T00:00:00Z', detail: { bound } });
    replay.settle(new StateDifferences());
    await expectBarred(CAROL);
  });

  it('is barred at every broker, even if their job attested while the database was unreachable', async () => {
    await using cluster = await startApprovalCluster();
    const [a, b, c] = cluster.brokers;
    linkAll(cluster.fixture);
    a.member.line.isCut = true;
    await attest(tokens(CAROL), a.member.store);
    a.member.line.isCut = false;
    await once(a.member, () => a.member.cluster.unsentCount === 0);
    await expect(c.approve(await b.ask(jobBy(OUTSIDER)), CAROL)).rejects.toThrow('started this run');
  });
});

it('tells the job and the voter that too few approvers remain, and gives a new run its own request', async () => {
  const id = await fixture.ask(jobBy(CAROL, {}, {}));
  await fixture.approve(id, ALICE, BOB);
  const message = /too few approvers remain: the rule needs 2.* 2 of its 3/;
  await expect(fixture.service.take(jobBy(BOB, {}, {}))).rejects.toMatchObject({
    message: expect.stringMatching(message),
    metadata: { approvers: 'too-few' },
  });
  await expect(fixture.service.approved(id, new AbortController().signal)).rejects.toThrow(message);
  await expect(fixture.approve(id, CAROL)).rejects.toThrow(message);
  const next = jobBy(OUTSIDER, { claimSets: tokens(OUTSIDER, { pipeline_id: '8' }) }, {});
  await fixture.approve(await fixture.ask(next), BOB, CAROL);
  expect((await fixture.service.take(next)).id).not.toBe(id);
});

it('a request is needed until every job that asked for it is cancelled, across a restart', async () => {
  const ask = async (job) => (await failureOf(fixture.service.take(jobBy(CAROL, { job })))).metadata;
  const { approval } = await ask('linux');
  expect(await ask('mac')).toEqual({ approval, joined: 'true' });
  expect(await ask('mac')).toEqual({ approval });
  expect(await fixture.service.leave(approval, 'linux')).toBe(false);
  await fixture.restart();
  expect(await fixture.service.leave(approval, 'linux')).toBe(false);
  expect(await fixture.service.leave(approval, 'mac')).toBe(true);
});
