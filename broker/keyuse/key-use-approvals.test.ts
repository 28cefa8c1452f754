import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { ANNA, BEN, PEOPLE } from '../../test/fakes/approvals/quorum-policy.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KEYS,
  KeyUseFixture,
  policyOf,
} from '../../test/fakes/key-use/key-use-fixture.ts';
import type { Approvals, ApprovalUse } from '../approvals/request/approval-requirement.ts';
import { Failure } from '../common/errors/failure.ts';
import type { Call } from './idempotency/call.ts';

const TWO_OF = `
version: 1
approvers: ${JSON.stringify(PEOPLE)}
groups: { treasury: [anna, ben] }
rules:
  - id: settles
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [sign]
    quorum: { approvals: 2, of: treasury, within: 15m }
`;

/** A pre-approved single use. Records whether it is kept or released, and can be rejected at any time. */
class OneUse implements Approvals {
  rejected = false;
  readonly became: string[] = [];

  take(): Promise<ApprovalUse> {
    return Promise.resolve({
      id: 'a-1',
      use: 1,
      votes: [1, 2],
      isEmergency: false,
      record: { id: 'a-1', votes: [1, 2] },
      rejectionReason: () =>
        this.rejected
          ? new Failure('APPROVAL_REQUIRED', 'the approval is rejected: not our account')
          : undefined,
      release: async () => void this.became.push('given back'),
      keep: () => this.became.push('kept'),
    });
  }

  revalidateUse(): Promise<never> {
    return Promise.reject(new Failure('APPROVAL_REQUIRED', 'nothing was taken before'));
  }

  async isApproved(): Promise<boolean> {
    return true;
  }

  approved(): Promise<void> {
    return Promise.resolve();
  }
}

let fixture: KeyUseFixture;
beforeEach(async () => {
  expect([ANNA, BEN]).not.toContain('');
  fixture = new KeyUseFixture();
  await fixture.create(KEYS.sign, 'ES256');
  fixture.policy = policyOf(TWO_OF, 'sha256:quorum');
});
afterEach(() => fixture.close());

const sign = (call: Call = callFor()) =>
  fixture.keyUse.signing.sign(callerOf(), call, {
    key: KEYS.sign,
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: Buffer.from('pay 100') },
    der: false,
  });

describe('rejection of an approval during a request', () => {
  it('stops the request and leaves the approval unused if no token has been called yet', async () => {
    const approvals = new OneUse();
    fixture.people = approvals;
    const taken = sign();
    // The use is reserved but not yet sent, because token selection happens one event loop turn later.
    approvals.rejected = true;
    expect(await failureOf(taken)).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      performed: 'no',
      message: expect.stringContaining('not our account'),
    });
    expect(fixture.tokens.flatMap(({ calls }) => calls)).toEqual([]);
    expect(approvals.became).toEqual(['given back']);
  });

  it('does not stop a signature that the token is already computing, and the approval counts as used', async () => {
    const approvals = new OneUse();
    fixture.people = approvals;
    const held = fixture.tokens.map((token) => token.hold('sign'));
    const taken = sign();
    await Promise.race(held.map(({ reached }) => reached));
    approvals.rejected = true;
    for (const { release } of held) release();
    await taken;
    expect(approvals.became).toEqual(['kept']);
  });
});

/** An approval that gets no votes. Like the real service, it rejects waiters when their signal fires. */
class NobodyVotes implements Approvals {
  waits = 0;

  take(): Promise<ApprovalUse> {
    return Promise.reject(
      new Failure('APPROVAL_REQUIRED', '0 of 2 approvals are there', { metadata: { approval: 'a-1' } }),
    );
  }

  revalidateUse(): Promise<never> {
    return Promise.reject(new Failure('APPROVAL_REQUIRED', 'nothing was taken before'));
  }

  async isApproved(): Promise<boolean> {
    return false;
  }

  approved(_id: string, signal: AbortSignal): Promise<void> {
    this.waits++;
    return new Promise((_resolve, reject) => {
      const over = (): void => reject(new Failure('APPROVAL_REQUIRED', 'not yet approved'));
      if (signal.aborted) over();
      else signal.addEventListener('abort', over);
    });
  }
}

describe('waiting for an approval', () => {
  const waiting = (ms: number): Call => Object.assign(callFor(ms), { waitsForApproval: true });
  beforeEach(() => void vi.useFakeTimers({ toFake: ['performance', 'setTimeout', 'clearTimeout'] }));
  afterEach(() => void vi.useRealTimers());

  it.each([600, 1500, 4000])('returns APPROVAL_REQUIRED ahead of a %i ms deadline', async (ms) => {
    const approvals = new NobodyVotes();
    fixture.people = approvals;
    const call = waiting(ms);
    const failure = failureOf(sign(call));
    await vi.advanceTimersToNextTimerAsync();
    expect(await failure).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      performed: 'no',
      metadata: { approval: 'a-1' },
    });
    // Leave time for the response to arrive. A caller that times out first cannot know whether the key was used.
    expect(call.deadline - performance.now()).toBeGreaterThan(Math.min(ms / 10, 200));
    expect(approvals.waits).toBe(1);
  });

  it('returns APPROVAL_REQUIRED in time even for a very short deadline', async () => {
    const approvals = new NobodyVotes();
    fixture.people = approvals;
    const failure = failureOf(sign(waiting(20)));
    await vi.advanceTimersByTimeAsync(19);
    expect(await failure).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      metadata: { approval: 'a-1' },
    });
  });
});

it("names an emergency rule's missing ticket only to a caller that asks for emergency access", async () => {
  const breakGlass = TWO_OF.replace('15m }', '15m, emergency: true }\n    context: { require: [ticket] }');
  fixture.policy = policyOf(breakGlass, 'sha256:emergency');
  await expect(sign()).rejects.toThrow(/^the policy does not allow this$/);
  const urgent = Object.assign(callFor(), { isEmergency: true });
  await expect(sign(urgent)).rejects.toThrow('context `ticket` is missing');
});
