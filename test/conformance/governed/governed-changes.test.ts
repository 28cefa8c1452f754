// @module-tag heavy
// @module-tag isolated

/** Disturbs every governed change at each of its waits, and checks that the change is not made. */

import { globSync, readFileSync } from 'node:fs';
import { basename, join } from 'node:path';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { DEFAULT_LIMITS } from '../../../broker/approvals/approval-service.ts';
import { CONTROL_TRAITS, methodsWith } from '../../../broker/base/methods.ts';
import type { Core } from '../../../broker/server/wiring/core.ts';
import { INHERITS_FROM } from '../../../policy/load/lifecycle-guards.ts';
import { CALLER, GovernedBroker } from './governed-broker.ts';
import { ROWS, type Row, UNGOVERNED, type Wait } from './rows.ts';

// The simulator's HSMs answer at once here.
vi.mock('../../simulator/deployment/virtual-time.ts', () => ({ sleep: () => new Promise(setImmediate) }));

// No case waits out the pause that follows a rejection.
Object.assign(DEFAULT_LIMITS, { pauseMs: 0, maxPauseMs: 0 });

interface Disturbance {
  readonly cause: (broker: GovernedBroker, approval: string) => Promise<unknown>;
  readonly reason: string;
  readonly changesPolicy?: true;
  readonly needsCaller?: true;
  readonly startsUngoverned?: true;
  /** The approval can be used once the disturbance is over. */
  readonly releases?: true;
}

const DISTURBANCES: Record<string, Disturbance> = {
  'the approval is rejected': {
    cause: (broker, approval) => broker.reject(approval),
    reason: 'APPROVAL_REQUIRED',
  },
  'the caller is frozen': {
    cause: (broker) => broker.admin('Freeze', { kind: 'workload', subject: CALLER }),
    reason: 'CREDENTIAL_FROZEN',
    needsCaller: true,
    releases: true,
  },
  'the approver is frozen': {
    cause: (broker) => broker.admin('Freeze', { kind: 'approver', subject: 'anna' }),
    reason: 'APPROVAL_REQUIRED',
  },
  'the caller loses its role': {
    cause: (broker) => broker.setPolicy({ hasRole: false }).then(() => broker.setOtherAdministrators([])),
    reason: 'POLICY_DENIED',
    changesPolicy: true,
    needsCaller: true,
  },
  'the approver leaves the group': {
    cause: (broker) => broker.setPolicy({ group: ['ben'] }),
    reason: 'APPROVAL_REQUIRED',
    changesPolicy: true,
  },
  'the quorum changes': {
    cause: (broker) => broker.setPolicy({ within: '1h' }),
    reason: 'APPROVAL_REQUIRED',
    changesPolicy: true,
  },
  'the policy starts to require an approval': {
    cause: (broker) => broker.setPolicy({}),
    reason: 'APPROVAL_REQUIRED',
    changesPolicy: true,
    startsUngoverned: true,
  },
};

type Interrupt = (core: Core, row: Row, disturb: () => Promise<unknown>) => void;

function before([owner, method, matches = () => true]: Wait, disturb: () => Promise<unknown>): void {
  const original = owner[method];
  const spy = vi.spyOn(owner, method).mockImplementation(function (...args) {
    if (!matches(...args)) return original.apply(this, args);
    spy.mockRestore();
    return disturb().then(() => original.apply(this, args));
  });
}

const WAITS: Record<string, Interrupt> = {
  'the first audit entry': ({ audit }, _row, disturb) =>
    before([audit, 'append', ({ detail }) => detail?.stage === 'begun'], disturb),
  'the reservation': ({ approvals }, _row, disturb) => {
    const spy = vi.spyOn(approvals, 'take').mockImplementation((requirement) => {
      spy.mockRestore();
      return approvals.take(requirement).finally(disturb);
    });
  },
  'the last wait': (core, row, disturb) => before(row.lastWait(core), disturb),
};

function canHappen(row: Row, mode: string, wait: string, disturbance: Disturbance): boolean {
  if (disturbance.needsCaller && row.run !== undefined) return false;
  if (wait === 'the first audit entry') return true;
  // A standalone broker makes one policy change at a time.
  if (disturbance.changesPolicy && row.source === 'policy-pipeline.ts' && mode === 'standalone') return false;
  if (wait === 'the reservation') return !disturbance.startsUngoverned;
  return row.lastWait !== undefined;
}

const SUITES = Object.entries(ROWS).flatMap(([name, row]) =>
  (row.on ?? ['standalone']).map((mode) => [name, mode, row]),
);

describe.each(SUITES)('%s (%s)', (name, mode, row) => {
  let broker: GovernedBroker;
  let request: object;

  /** Returns the reason of the refusal. */
  function attempt(): Promise<string> {
    const answer = row.run?.(broker.core) ?? broker.admin(name, request, CALLER);
    return answer.then(
      () => 'made',
      ({ reason, message }) => `${reason}: ${message}`,
    );
  }

  async function openApprovals(): Promise<string[]> {
    const views = await broker.core.approvals.list('ben');
    return views.filter(({ state }) => state === 'open' || state === 'approved').map(({ id }) => id);
  }

  async function obtainApproval(): Promise<string> {
    await broker.setPolicy({});
    expect(await attempt()).toMatch(/^APPROVAL_REQUIRED/);
    const [approval] = await openApprovals();
    await broker.approve(approval);
    return approval;
  }

  async function admitCaller(): Promise<void> {
    const method = `Admin.${name}`;
    if (!CONTROL_TRAITS.get(method)?.administrator) return;
    if (broker.core.policy.current.decideMethod({ spiffeId: CALLER, method }).effect !== 'deny') return;
    await broker.setPolicy({ isGoverned: false });
    await broker.setOtherAdministrators([CALLER]);
  }

  beforeAll(async () => {
    broker = new GovernedBroker();
    await broker.start(mode === 'cluster');
    request = await row.prepare(broker);
    await admitCaller();
  });
  afterEach(async () => {
    vi.restoreAllMocks();
    for (const { kind, subject } of (await broker.admin('ListFreezes')).freezes)
      await broker.admin('Unfreeze', { kind, subject });
    await broker.core.approvals.tick();
    for (const approval of await openApprovals()) await broker.reject(approval);
    await admitCaller();
  });
  afterAll(() => broker[Symbol.asyncDispose]());

  for (const [wait, interrupt] of Object.entries(WAITS)) {
    const possible = Object.entries(DISTURBANCES).filter(([, one]) => canHappen(row, mode, wait, one));
    for (const [what, { cause, reason, changesPolicy, startsUngoverned, releases }] of possible) {
      it(`is not made if ${what} during ${wait}`, async () => {
        if (startsUngoverned) await broker.setPolicy({ isGoverned: false });
        const approval = startsUngoverned ? '' : await obtainApproval();
        const disturb = vi.fn(() => cause(broker, approval));
        interrupt(broker.core, row, disturb);
        const outcome = await attempt();
        expect(disturb, outcome).toHaveResolvedTimes(1);
        expect(changesPolicy ? [reason, 'CONFLICT'] : [reason], outcome).toContain(outcome.split(':')[0]);
        expect(await row.isMade(broker.core)).toBe(false);
        if (releases) expect(await openApprovals()).toEqual([approval]);
      });
    }
  }

  it('is made, and spends its approval, if nothing disturbs it', async () => {
    await obtainApproval();
    expect(await attempt()).toBe('made');
    expect(await row.isMade(broker.core)).toBe(true);
    expect(await openApprovals()).toEqual([]);
  });
});

describe('the table', () => {
  const withRow = Object.keys(ROWS).map((name) => `Admin.${name}`);
  const filesWith = (pattern: RegExp) =>
    globSync(join(import.meta.dirname, '../../../broker/{api,server,keys,incident}/**/*.ts'))
      .filter((path) => !path.endsWith('.test.ts') && pattern.test(readFileSync(path, 'utf8')))
      .map((path) => basename(path));

  it('has every method that a lifecycle rule can govern', () => {
    expect(withRow).toEqual(
      expect.arrayContaining([...methodsWith('approval'), ...Object.keys(INHERITS_FROM)]),
    );
  });

  it('has every method that can grant something, except exactly the ungoverned ones', () => {
    const granting = [...CONTROL_TRAITS].filter(
      ([, { effect }]) => effect === 'permissive' || effect === 'mixed',
    );
    const others = granting
      .map(([name]) => name)
      .filter((name) => name.startsWith('Admin.') && !withRow.includes(name));
    expect(others.sort()).toEqual(UNGOVERNED.map((name) => `Admin.${name}`).sort());
  });

  it('has every file that requests an approval', () => {
    const sources = Object.values(ROWS).map(({ source }) => source);
    expect(new Set(filesWith(/with(Key)?Approval(Of)?\(/i))).toEqual(
      new Set([...sources, 'key-approval.ts']),
    );
  });

  it('misses no file that spends an approval by itself', () => {
    // These two only pass the call on.
    expect(filesWith(/approvals\b[?.()]*\.take\(/i).sort()).toEqual([
      'automatic-destruction.ts',
      'broker.ts',
    ]);
  });
});
