import { writeFile } from 'node:fs/promises';
import { expect, it, onTestFinished } from 'vitest';
import { GovernanceFixture, UNGOVERNED } from '../../../test/fakes/approvals/governance-fixture.ts';
import { OK, policyBytes, rules } from '../../../test/fakes/policy/rule-lines.ts';

it('rejects a policy that names an unconfigured OIDC issuer, and applies it once that issuer is configured', async () => {
  const fixture = await GovernanceFixture.make();
  onTestFinished(() => fixture.close());
  await writeFile(fixture.file, UNGOVERNED);
  const held = await fixture.open();
  const before = held.current;
  held.setEvidenceSources([]);
  const text = rules(`{id: a, ${OK}, evidence: {issuer: [github]}}`);
  expect((await held.check(policyBytes(text), 'p.yaml')).issues).toHaveLength(1);
  await writeFile(fixture.file, text);
  await expect(held.reload()).rejects.toThrow('no issuer or trust domain `github`');
  expect(held.current).toBe(before);

  held.setEvidenceSources([
    { kind: 'oidc', issuer: 'github', strength: 'said', claims: [], isForSubjects: false },
  ]);
  await new Promise<void>((resolve) => held.follow(resolve));
  expect(held.current).not.toBe(before);
});
