// @module-tag heavy

import { rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import {
  ALICE,
  GovernanceFixture,
  hashOf,
  ONE,
  propose,
  TWO,
  UNGOVERNED,
} from '../../../test/fakes/approvals/governance-fixture.ts';
import { awkward } from '../../../test/fakes/cluster/awkward-store.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { AuditError, type EntryDraft } from '../../audit/entry/entry.ts';
import { Failure } from '../../common/errors/failure.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import type { PolicyHolder } from './policy-holder.ts';

let fixture: GovernanceFixture;
beforeEach(async () => {
  fixture = await GovernanceFixture.make();
});
afterEach(() => fixture.close());

describe('policy file edits under governance', () => {
  it('rejects a reload of an edited file, and advises proposing it', async () => {
    const held = await fixture.open();
    await writeFile(fixture.file, TWO);
    await expect(held.reload()).rejects.toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(held.current.hash).toBe(hashOf(ONE));
    expect(held.refusal).toContain('propose it');
    expect(fixture.people.asked).toEqual([]);
    expect(fixture.log.entries.at(-1)).toMatchObject({
      kind: 'policy',
      decision: 'deny',
      detail: { offered: hashOf(TWO) },
    });
    await writeFile(fixture.file, ONE);
    await held.reload();
    expect(held.refusal).toBe('');
  });

  it('ignores an edited file after a restart', async () => {
    await fixture.open();
    await writeFile(fixture.file, TWO);
    const held = await fixture.open();
    expect(held.current.hash).toBe(hashOf(ONE));
    expect(held.refusal).toContain('propose it');
    expect(fixture.log.entries.filter(({ decision }) => decision === 'allow')).toHaveLength(1);
    const alarm = await expectAlarm('policy-file-needs-approval', held.refusalAlarms());
    expect(commandsOf(alarm).at(-1)).toContain(hashOf(TWO));
    await held.activate(commandsOf(alarm)[0][3], 'alice');
    expect(held.refusalAlarms()).toEqual([]);
  });

  it('calls a broken file invalid, and does not offer to propose it', async () => {
    await fixture.open();
    await writeFile(fixture.file, `${TWO}\n  - { id: cut-off`);
    const alarm = await expectAlarm('policy-file-invalid', (await fixture.open()).refusalAlarms());
    expect(commandsOf(alarm).flat()).not.toContain('propose');
  });

  it('keeps the active policy if the policy file drops `governance`, is invalid or is missing', async () => {
    await fixture.open();
    for (const text of [UNGOVERNED, 'no policy']) {
      await writeFile(fixture.file, text);
      const held = await fixture.open();
      expect(held.current.hash).toBe(hashOf(ONE));
      await expect(held.reload()).rejects.toThrow(Failure);
      expect(held.current.hash).toBe(hashOf(ONE));
    }
    await rm(fixture.file);
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
  });

  it('refuses to start if the stored active policy is missing', async () => {
    await fixture.open();
    await rm(join(fixture.directory, 'policies'), { recursive: true });
    await writeFile(fixture.file, TWO);
    await expect(fixture.open()).rejects.toThrow('no longer among the stored policies');
  });

  it('starts without the stored active policy if the file has its text', async () => {
    await fixture.open();
    await rm(join(fixture.directory, 'policies'), { recursive: true });
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
  });

  it('refuses to start if the stored active policy was altered', async () => {
    await fixture.open();
    await writeFile(join(fixture.directory, 'policies', `${hashOf(ONE).slice(7)}.yaml`), TWO);
    await expect(fixture.open()).rejects.toThrow('no longer among the stored policies');
  });

  it('lets a file edit enable governance, but not disable it', async () => {
    await writeFile(fixture.file, UNGOVERNED);
    const held = await fixture.open();
    await writeFile(fixture.file, ONE);
    await held.reload();
    expect(held.current.governance?.approvals).toBe(2);
    await writeFile(fixture.file, UNGOVERNED);
    await expect(held.reload()).rejects.toThrow(Failure);
    expect(held.current.hash).toBe(hashOf(ONE));
  });
});

describe('tampering with the audit log to remove governance', () => {
  const activation = () => fixture.log.entries.findLastIndex(({ decision }) => decision === 'allow');
  const forge = (change: (detail: NonNullable<EntryDraft['detail']>) => EntryDraft['detail']): void => {
    const entry = fixture.log.entries[activation()]!;
    fixture.log.entries[activation()] = { ...entry, detail: change(entry.detail!) };
  };

  it('ignores an unapproved policy file at startup even if the audit index hides the entry that activated the current policy', async () => {
    await fixture.open();
    await writeFile(fixture.file, UNGOVERNED);
    fixture.log.isHidden = ({ operation }) => operation === 'activate';
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
  });

  it('keeps the governed policy despite a tampered audit index, even if the state database is empty', async () => {
    await fixture.open();
    await writeFile(fixture.file, UNGOVERNED);
    fixture.rows = new PolicyRows(new StateStore(':memory:'));
    fixture.log.isHidden = ({ operation }) => operation === 'activate';
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
    expect(fixture.rows.known().active).toEqual({ hash: hashOf(ONE), isGoverned: true });
  });

  it('refuses to start if the activation entry was altered, and shows how the audit log and state database differ', async () => {
    await fixture.open();
    await writeFile(fixture.file, UNGOVERNED);
    forge(({ governed, ...detail }) => ({ ...detail, governee: governed }));
    await expect(fixture.open()).rejects.toThrow(
      `the log has ${hashOf(ONE)} without \`governance\`, the state has ${hashOf(ONE)} with \`governance\`: restore the log`,
    );
    expect(fixture.rows.known().active?.isGoverned).toBe(true);
  });

  it('the broker refuses to start if the audit entry for a policy activation no longer names the policy', async () => {
    await fixture.open();
    await writeFile(fixture.file, UNGOVERNED);
    forge((detail) => ({ omittedBytes: JSON.stringify(detail).length }));
    await expect(fixture.open()).rejects.toThrow('does not name the activated policy');
    fixture.rows = new PolicyRows(new StateStore(':memory:'));
    await expect(fixture.open()).rejects.toThrow('does not name the activated policy');
  });

  it('refuses to start if the activation entry was altered to name another stored policy', async () => {
    const held = await fixture.open();
    await propose(held, TWO);
    forge((detail) => ({ ...detail, after: hashOf(TWO) }));
    await expect(fixture.open()).rejects.toThrow('disagree about the active policy');
  });

  it('the broker refuses to start if the audit entry that activated the current policy is removed', async () => {
    await fixture.open();
    fixture.log.entries.splice(0);
    await writeFile(fixture.file, UNGOVERNED);
    await expect(fixture.open()).rejects.toThrow('the log has none');
  });
});

/** The hashes of the active and the pending policy in the state. */
const known = () => {
  const { active, next } = fixture.rows.known();
  return [active?.hash, next?.hash];
};
/** Proposes and approves `TWO`. */
async function agreed(): Promise<PolicyHolder> {
  const held = await fixture.open();
  await propose(held, TWO);
  fixture.people.approve('a-1');
  return held;
}

describe('a crash during activation', () => {
  it('restarts with the new policy if the audit entry was written', async () => {
    const held = await agreed();
    const settle = fixture.rows.settle.bind(fixture.rows);
    fixture.rows.settle = () => {
      throw new Error('killed');
    };
    await held.activate(hashOf(TWO), ALICE);
    expect(known()).toEqual([hashOf(ONE), hashOf(TWO)]);
    fixture.rows.settle = settle;
    expect((await fixture.open()).current.hash).toBe(hashOf(TWO));
    expect(known()).toEqual([hashOf(TWO), undefined]);
  });

  it('restarts with the old policy if the audit entry was not written', async () => {
    const held = await agreed();
    fixture.log.failure = new AuditError('AUDIT_UNAVAILABLE', 'killed');
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toThrow('killed');
    expect(known()).toEqual([hashOf(ONE), hashOf(TWO)]);
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
    expect(known()).toEqual([hashOf(ONE), undefined]);
  });

  it('keeps the old policy and does not consume the approval if the state database cannot be written', async () => {
    const held = await agreed();
    fixture.rows.begin = () => {
      throw new Error('disk is full');
    };
    await expect(held.activate(hashOf(TWO), ALICE)).rejects.toThrow('disk is full');
    expect([held.current.hash, fixture.log.entries.length, fixture.people.left('a-1')]).toEqual([
      hashOf(ONE),
      1,
      1,
    ]);
  });
});

describe('policy activation with a slow or unreliable state store', () => {
  const activating = (held: PolicyHolder) => held.activate(hashOf(TWO), ALICE);
  const activated = () => fixture.log.entries.filter(({ decision }) => decision === 'allow');

  it.each([
    ["before the store's write", false],
    ["before the store's response", true],
  ])('keeps the old policy if an approver rejects the change %s', async (_, isWantedDone) => {
    fixture.reach = (store) =>
      awkward(store, {
        meanwhile: async (method, isDone) => {
          if (method === 'begin' && isDone === isWantedDone && fixture.people.taken > 0)
            fixture.people.rejection = new Failure('APPROVAL_REQUIRED', 'rejected');
        },
      });
    const held = await agreed();
    await expect(activating(held)).rejects.toThrow('rejected');
    expect([held.current.hash, activated().length]).toEqual([hashOf(ONE), 1]);
    expect((await fixture.open()).current.hash).toBe(hashOf(ONE));
  });

  it("aborts if the store's response is lost, and succeeds on retry", async () => {
    let isLost = false;
    fixture.reach = (store) => awkward(store, { isLost: (method) => method === 'begin' && isLost });
    const held = await agreed();
    isLost = true;
    await expect(activating(held)).rejects.toThrow('got lost');
    expect([held.current.hash, activated().length, fixture.people.left('a-1')]).toEqual([hashOf(ONE), 1, 1]);
    expect(known()).toEqual([hashOf(ONE), hashOf(TWO)]);
    isLost = false;
    await activating(held);
    expect(known()).toEqual([hashOf(TWO), undefined]);
  });

  it('two audited policy activations in a row take effect and survive a restart, even if the store cannot record their completion', async () => {
    let isAway = false;
    fixture.reach = (store) => awkward(store, { isAway: (method) => method === 'settle' && isAway });
    const held = await agreed();
    isAway = true;
    await activating(held);
    expect((await propose(held, UNGOVERNED)).approval).toBe('a-2');
    fixture.people.approve('a-2');
    await held.activate(hashOf(UNGOVERNED), ALICE);
    expect(known()).toEqual([hashOf(TWO), hashOf(UNGOVERNED)]);
    isAway = false;
    expect((await fixture.open()).current.hash).toBe(hashOf(UNGOVERNED));
  });
});
