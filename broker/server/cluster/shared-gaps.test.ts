/** `Admin.AcceptGap` on a standalone broker and in a cluster, with real approver signatures. */

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import { AuditLogFixture } from '../../../test/fakes/audit/audit-log-fixture.ts';
import {
  OPERATOR,
  type PolicyBroker,
  PolicyCluster,
  signing,
} from '../../../test/fakes/cluster/policy-cluster.ts';
import { callerOf, KeyUseFixture, policyOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import {
  ALICE,
  callAdmin,
  OPERATORS_POLICY,
  operatorServicesOf,
} from '../../../test/fakes/key-use/operator-services.ts';
import { gapRequest } from '../../api/control/audit/gap-approval.ts';
import { governanceRequirement } from '../../approvals/governed-change.ts';
import { acceptedGapsIn } from '../../audit/query/accepted-gaps.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { GapRows } from '../../state/tables/gap-rows.ts';
import { reviewGapAcceptance, SharedGaps } from './shared-gaps.ts';

const INTERVAL = { origin: 'old', since: '2020-01-01T00:00:00.000Z', until: '2020-02-01T00:00:00.000Z' };
const ACCEPTED = { ...INTERVAL, by: OPERATOR, reason: 'INC-1' };

let opened: AsyncDisposableStack;
let all: PolicyCluster;
let fixture: KeyUseFixture;
beforeEach(() => {
  opened = new AsyncDisposableStack();
  fixture = opened.adopt(new KeyUseFixture(['one']), (one) => one.close());
});
afterEach(() => opened.disposeAsync());

function setPolicy(isGoverned: boolean): void {
  const text = signing(['k'], isGoverned);
  all = opened.use(new PolicyCluster(text));
  const options = { file: 'policy.yaml', hash: 'sha256:first', administrators: [OPERATOR] };
  fixture.policy = compilePolicy(Buffer.from(text), options);
}

const openLog = async () => opened.adopt(await new AuditLogFixture().open(), (log) => log.close());
const known = async (log: Sequencer) => (await log.reader.history.start()).acceptedGaps;
const approve = () => all.signers.approve([...all.signers.acts.keys()].at(-1)!);

function accept(audit: Sequencer, more = {}, sharedGaps?: SharedGaps, who = OPERATOR) {
  const others = { audit, reader: audit.reader, approvals: () => all.signers, sharedGaps };
  const request = { ...INTERVAL, reason: 'INC-1', ...more };
  return callAdmin(operatorServicesOf(fixture, others), 'AcceptGap', request, { caller: callerOf(who) });
}

describe('a standalone broker', () => {
  it('accepts a gap once, from an administrator only', async () => {
    setPolicy(false);
    const log = await openLog();
    expect(await known(log)).toEqual([]);
    expect(await accept(log)).toMatchObject({ isChanged: true, gap: ACCEPTED });
    const narrower = { since: '2020-01-15T00:00:00.000Z', reason: 'again' };
    expect(await accept(log, narrower)).toMatchObject({ isChanged: false, gap: ACCEPTED });
    expect(await known(log)).toMatchObject([ACCEPTED]);
    fixture.policy = policyOf(OPERATORS_POLICY);
    await expect(accept(log, {}, undefined, ALICE)).rejects.toThrow('only for the `administrators`');
  });

  it.each([
    [{ origin: '' }, '`origin` must'],
    [{ since: '' }, '`since` must be a time'],
    [{ until: '2020-02-30T00:00:00.000Z' }, '`until` must be a time'],
    [{ since: '2021-01-01T00:00:00.000Z' }, 'must not be after'],
    [{ until: '9999-01-01T00:00:00.000Z' }, 'must not be in the future'],
    [{ reason: ' ' }, 'a reason is required'],
  ])('refuses %j', async (more, why) => {
    setPolicy(false);
    await expect(accept(await openLog(), more)).rejects.toThrow(why);
  });

  it('needs an approval of exactly that interval under `governance`', async () => {
    setPolicy(true);
    const log = await openLog();
    await expect(accept(log)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await approve();
    await expect(accept(log, { origin: 'other' })).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    expect(await known(log)).toEqual([]);
    await accept(log);
    expect(await known(log)).toMatchObject([ACCEPTED]);
  });
});

describe('a cluster', () => {
  async function start(broker: PolicyBroker) {
    const store = new StateStore(':memory:');
    await broker.start({ store, reviewGapAcceptance: (asked) => reviewGapAcceptance(store, asked) });
    const audit = await openLog();
    const { cluster } = broker.member;
    return {
      audit,
      store,
      cluster,
      gaps: opened.use(new SharedGaps({ cluster, store, audit, votes: all.signers })),
    };
  }

  it("holds an approved gap at every broker, and repeats it in each broker's log", async () => {
    setPolicy(true);
    const a = await start(all.brokers[0]);
    const b = await start(all.brokers[1]);
    await expect(accept(a.audit, {}, a.gaps)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await approve();
    await accept(a.audit, {}, a.gaps);
    await b.cluster.catchUp();
    expect(await known(b.audit)).toMatchObject([ACCEPTED]);
    expect(await accept(b.audit, {}, b.gaps)).toMatchObject({ isChanged: false });
    const late = await start(all.brokers[2]);
    const logged = () => acceptedGapsIn(late.audit.reader.queries());
    await expect.poll(logged, { timeout: 120_000 }).toMatchObject([ACCEPTED]);
  });

  it('accepts no gap if the caller loses its access while the votes are read', async () => {
    setPolicy(true);
    const { audit, gaps, store } = await start(all.brokers[0]);
    await expect(accept(audit, {}, gaps)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
    await approve();
    vi.spyOn(all.signers, 'votes').mockImplementationOnce((ids) => {
      fixture.policy = policyOf('version: 1\nrules: []\n');
      return all.signers.votes(ids);
    });
    await expect(accept(audit, {}, gaps)).rejects.toMatchObject({ reason: 'POLICY_DENIED' });
    expect(new GapRows(store).all()).toEqual([]);
  });

  it('applies no acceptance without the votes for exactly that gap', async () => {
    setPolicy(true);
    const { store } = await start(all.brokers[0]);
    const gap = { ...ACCEPTED, at: '2020-03-01T00:00:00.000Z', leaf: 1 };
    await all.signers.requestApproval(governanceRequirement(fixture.policy, gapRequest(gap))!);
    const approval = await approve();
    const attempts = [
      [{ gap }, 'has no approval'],
      [{ gap, approval: { ...approval, votes: approval.votes.slice(1) } }, '1 of the 2 signatures'],
      [{ gap: { ...gap, since: '2019-01-01T00:00:00.000Z' }, approval }, 'for a different change'],
      [{ gap: { ...gap, by: ALICE }, approval }, 'for a different change'],
      [{ gap: { ...gap, at: '' }, approval }, 'is malformed'],
    ] as const;
    for (const [acceptance, why] of attempts) {
      await expect(portOf(GapRows, store).accept(acceptance)).rejects.toThrow(why);
    }
    expect(new GapRows(store).all()).toEqual([]);
  });
});
