// @module-tag heavy

import { writeFile } from 'node:fs/promises';
import { afterEach, beforeEach, expect, it } from 'vitest';
import {
  ALICE,
  BOB,
  GovernanceFixture,
  policy,
  UNGOVERNED,
} from '../../../test/fakes/approvals/governance-fixture.ts';
import type { PolicyHolder } from './policy-holder.ts';

const EVE = 'spiffe://example.org/human/eve';
let fixture: GovernanceFixture;
beforeEach(async () => {
  fixture = await GovernanceFixture.make();
});
afterEach(() => fixture.close());

const allowed = ({ current }: PolicyHolder) =>
  [ALICE, BOB, EVE].filter(
    (spiffeId) => current.decideMethod({ spiffeId, method: 'Admin.Unfreeze' }).effect === 'allow',
  );

it('if policy changes need approval (`governance`), a configuration reload can remove administrators but not add them', async () => {
  const held = await fixture.open();
  await expect(held.prepareAdministrators([ALICE, EVE])).rejects.toThrow(/governance.*eve cannot be added/);
  (await held.prepareAdministrators([ALICE])).commit();
  expect(allowed(held)).toEqual([ALICE]);
  await expect(held.prepareAdministrators([ALICE, BOB])).rejects.toThrow('governance');
});

it('a workload that uses keys cannot become an administrator', async () => {
  await writeFile(fixture.file, UNGOVERNED);
  await expect((await fixture.open()).prepareAdministrators(['spiffe://example.org/w'])).rejects.toThrow(
    /administrators: .*no identity may both use keys and operate/,
  );
});

it.each([
  ['commit', [EVE]],
  ['undo', [ALICE, BOB]],
] as const)(
  'a policy reload waits until a pending change to the list of administrators ends (outcome: %s)',
  async (end, expected) => {
    await writeFile(fixture.file, UNGOVERNED);
    const held = await fixture.open();
    await writeFile(fixture.file, policy('verify', ''));
    const [prepared, reloaded] = [held.prepareAdministrators([EVE]), held.reload()];
    (await prepared)[end]();
    expect(await reloaded).toBe(held.current);
    expect(allowed(held)).toEqual(expected);
  },
);
