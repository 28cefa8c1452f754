// @module-tag heavy

/** Tests changes of a standalone broker's policy without `governance`: votes, overrides, bases and a read-only file. */

import { readFile, rename, rm, symlink, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  ALICE,
  BOB,
  GovernanceFixture,
  hashOf,
  policy,
  propose,
} from '../../../test/fakes/approvals/governance-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { analysePolicy } from './analyse-policy.ts';
import type { PolicyHolder } from './policy-holder.ts';
import * as reader from './reader.ts';

const OPEN = policy('sign', '');
const GUARDED = `${OPEN}    quorum: { approvals: 2, of: security, within: 1h, covers: rule, uses: 50 }\n`;
const plus = (text: string, key: string): string =>
  `${text}  - { id: ${key}, workloads: [spiffe://example.org/${key}], keys: [${key}], operations: [sign] }\n`;
const OUTDATED = { reason: 'CONFLICT', metadata: { cause: 'proposal-outdated' } };
const NEEDS_VOTES = { reason: 'APPROVAL_REQUIRED' };
const AS_ROOT = { why: 'approvers lost', takeProof: async () => true };

let fixture: GovernanceFixture;
beforeEach(async () => {
  fixture = await GovernanceFixture.make();
  vi.spyOn(reader, 'readPolicy').mockImplementation(analysePolicy);
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

/** Starts a broker whose file has had each of these texts. */
async function startAfter(...texts: string[]): Promise<PolicyHolder> {
  for (const text of texts) {
    await writeFile(fixture.file, text);
    await fixture.open();
  }
  return fixture.open();
}

async function apply(held: PolicyHolder, text: string): Promise<void> {
  await propose(held, text);
  await held.activate(hashOf(text), ALICE);
}

const lastDetail = () => fixture.log.entries.findLast(({ decision }) => decision === 'allow')?.detail;

describe('a change that weakens a quorum', () => {
  it('needs one use of its votes, also as a rollback, and tells the voters why', async () => {
    const held = await startAfter(OPEN, GUARDED);
    const rollBack = () => held.activate(hashOf(OPEN), ALICE, undefined, { why: 'CHG-1' });
    await expect(rollBack()).rejects.toMatchObject(NEEDS_VOTES);
    expect(held.current.hash).toBe(hashOf(GUARDED));
    expect(fixture.people.asked).toMatchObject([
      {
        why: 'CHG-1',
        allowance: { rule: 'signs', quorum: { approvals: 2, uses: 1, covers: 'act', emergency: false } },
        content: { text: expect.stringContaining('weakens the quorum of signs (2 approvals of security)') },
      },
    ]);
    fixture.people.approve('a-1');
    await rollBack();
    expect(await held.activations(1)).toMatchObject([
      { policyHash: hashOf(OPEN), by: ALICE, reason: 'CHG-1', weakened: ['signs'], isOverride: false },
    ]);
  });

  it("opens no request for another person's proposal, on which its author could vote", async () => {
    const held = await startAfter(GUARDED);
    await propose(held, OPEN);
    await expect(held.activate(hashOf(OPEN), BOB)).rejects.toThrow('only its author');
    expect(fixture.people.asked).toHaveLength(1);
    await propose(held, OPEN, BOB);
    fixture.people.approve('a-1');
    await held.activate(hashOf(OPEN), ALICE);
    expect(held.current.hash).toBe(hashOf(OPEN));
  });

  it('needs them as an amendment too', async () => {
    const held = await startAfter(GUARDED);
    await expect(held.amend(() => Buffer.from(OPEN), ALICE)).rejects.toMatchObject(NEEDS_VOTES);
  });

  it('is the only kind that needs votes', async () => {
    const held = await startAfter(GUARDED);
    await apply(held, plus(GUARDED, 'other'));
    expect([held.current.hash, fixture.people.asked]).toEqual([hashOf(plus(GUARDED, 'other')), []]);
  });

  it('is assumed if the active policy cannot be compared', async () => {
    const held = await startAfter(OPEN, GUARDED);
    await rm(join(fixture.directory, 'policies', `${hashOf(GUARDED).slice(7)}.yaml`));
    await expect(held.activate(hashOf(OPEN), ALICE)).rejects.toThrow('the differences cannot be shown');
    await held.activate(hashOf(OPEN), ALICE, undefined, AS_ROOT);
    expect(lastDetail()).toMatchObject({ weakened: ['signs'], override: true });
  });
});

describe('an override', () => {
  it('replaces the votes only with a proof for exactly this change', async () => {
    const held = await startAfter(GUARDED);
    await held.propose(Buffer.from(OPEN), ALICE, '', { forOverride: true });
    const takeProof = vi.fn(async () => false);
    await expect(held.activate(hashOf(OPEN), ALICE, undefined, { takeProof })).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
    });
    expect(takeProof).toHaveBeenCalledWith({ before: hashOf(GUARDED), after: hashOf(OPEN) });
    await held.activate(hashOf(OPEN), ALICE, undefined, AS_ROOT);
    expect(lastDetail()).toMatchObject({ by: ALICE, weakened: ['signs'], override: true });
    expect(fixture.people.asked).toEqual([]);
  });

  it('does not replace `governance`', async () => {
    const held = await startAfter(OPEN, policy('sign'));
    await expect(held.activate(hashOf(OPEN), ALICE, undefined, AS_ROOT)).rejects.toThrow(
      'cannot be overridden',
    );
  });

  it.each(['a reload', 'a start'])('is recorded for an edit of the file that %s finds', async (when) => {
    const held = await startAfter(OPEN, GUARDED);
    expect(lastDetail()).not.toHaveProperty('override');
    await writeFile(fixture.file, OPEN);
    await (when === 'a reload' ? held.reload() : fixture.open());
    expect(lastDetail()).toMatchObject({ after: hashOf(OPEN), weakened: ['signs'], override: true });
  });
});

describe('a proposal', () => {
  it('is refused at once if it was made from another policy', async () => {
    const held = await startAfter(OPEN, plus(OPEN, 'a'));
    const stale = held.propose(Buffer.from(plus(OPEN, 'b')), ALICE, '', { base: hashOf(OPEN) });
    await expect(stale).rejects.toMatchObject(OUTDATED);
  });

  it('stays outdated after a restart, even if an earlier policy has its text, until it is made again', async () => {
    let held = await startAfter(OPEN, plus(OPEN, 'a'));
    await propose(held, OPEN);
    await apply(held, plus(OPEN, 'b'));
    held = await fixture.open();
    await expect(held.activate(hashOf(OPEN), BOB)).rejects.toMatchObject(OUTDATED);
    await apply(held, OPEN);
    // A proposal that has been active is an earlier policy like any other.
    await held.activate(hashOf(plus(OPEN, 'b')), BOB);
    expect(held.current.hash).toBe(hashOf(plus(OPEN, 'b')));
  });

  it('is outdated by an edit of the file that the watcher has yet to see', async () => {
    const held = await startAfter(OPEN);
    await propose(held, plus(OPEN, 'a'));
    await writeFile(fixture.file, GUARDED);
    await expect(held.activate(hashOf(plus(OPEN, 'a')), ALICE)).rejects.toMatchObject(OUTDATED);
    expect(held.current.hash).toBe(hashOf(GUARDED));
  });
});

describe('a read-only policy file', () => {
  beforeEach(async () => {
    // The name is so long that the temporary file for the atomic replacement cannot be created.
    await rename(fixture.file, join(fixture.directory, 'p'.repeat(255)));
    await symlink('p'.repeat(255), fixture.file);
  });

  it('undoes no activation at a reload or a restart, raises no alarm, and counts again once it has their changes', async () => {
    let held = await startAfter(OPEN);
    await apply(held, GUARDED);
    await held.amend((active) => Buffer.from(plus(Buffer.from(active).toString(), 'a')), ALICE);
    const active = hashOf(plus(GUARDED, 'a'));
    expect(await readFile(fixture.file, 'utf8')).toBe(OPEN);
    expect((await held.reload()).hash).toBe(active);
    held = await fixture.open();
    expect([held.current.hash, held.refusalAlarms(), held.isHeld]).toEqual([active, [], false]);
    const edited = plus(plus(GUARDED, 'a'), 'b');
    await writeFile(fixture.file, edited);
    expect((await held.reload()).hash).toBe(hashOf(edited));
    await writeFile(fixture.file, OPEN);
    expect((await held.reload()).hash).toBe(hashOf(OPEN));
  });

  describe.each(['a reload', 'a start'])('at %s', (when) => {
    async function deploy(held: PolicyHolder, text: string): Promise<PolicyHolder> {
      await writeFile(fixture.file, text);
      if (when === 'a start') return fixture.open();
      await Promise.allSettled([held.reload()]);
      return held;
    }

    it('is held and reported if it was edited while it lagged, until it has caught up', async () => {
      let held = await startAfter(OPEN);
      await apply(held, GUARDED);
      held = await deploy(held, plus(OPEN, 'a'));
      expect(held.current.hash).toBe(hashOf(GUARDED));
      const alarm = await expectAlarm('policy-file-held', held.refusalAlarms());
      expect(commandsOf(alarm).map(([, verb]) => verb)).toEqual(['show', 'apply']);
      held = await deploy(held, GUARDED);
      expect(held.refusalAlarms()).toEqual([]);
      held = await deploy(held, plus(OPEN, 'a'));
      expect(lastDetail()).toMatchObject({ after: hashOf(plus(OPEN, 'a')), override: true });
    });

    it('is held if it was made from a policy between its own and the active one', async () => {
      let held = await startAfter(OPEN);
      await apply(held, plus(OPEN, 'removed'));
      await apply(held, GUARDED);
      held = await deploy(held, plus(plus(GUARDED, 'removed'), 'a'));
      expect(held.current.hash).toBe(hashOf(GUARDED));
    });

    it('applies an edit of the active policy, although it never had that policy', async () => {
      let held = await startAfter(plus(OPEN, 'removed'));
      await apply(held, OPEN);
      await apply(held, GUARDED);
      held = await deploy(held, plus(GUARDED, 'a'));
      expect([held.current.hash, held.refusalAlarms()]).toEqual([hashOf(plus(GUARDED, 'a')), []]);
    });
  });

  it('is held after more changes than are compared one by one', async () => {
    const held = await startAfter(plus(OPEN, 'removed'));
    for (let i = 0; i < 10; i++) await apply(held, `# ${i}\n${OPEN}`);
    await writeFile(fixture.file, plus(plus(OPEN, 'removed'), 'a'));
    await expect(held.reload()).rejects.toThrow('outdated');
  });

  it('is held in the form that the previous release reads', async () => {
    await apply(await startAfter(OPEN), GUARDED);
    const record = JSON.parse(await readFile(join(fixture.directory, 'policies', 'recovery.json'), 'utf8'));
    expect(record).toMatchObject({ isOn: true, earlier: [hashOf(OPEN)], dismissed: hashOf(OPEN) });
  });

  it('is held and reported if a late deployment gives it a policy that the API has replaced', async () => {
    const held = await startAfter(OPEN);
    await apply(held, plus(OPEN, 'a'));
    await apply(held, GUARDED);
    await writeFile(fixture.file, plus(OPEN, 'a'));
    await expect(held.reload()).rejects.toThrow('superseded');
    await expectAlarm('policy-file-held', held.refusalAlarms());
    await held.activate(hashOf(GUARDED), ALICE);
    expect([held.current.hash, held.refusalAlarms()]).toEqual([hashOf(GUARDED), []]);
  });
});
