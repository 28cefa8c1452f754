/** The release tutorial's own rules sign only what the run's commit built. */

import { readFileSync } from 'node:fs';
import { expect, test } from 'vitest';
import { parse } from 'yaml';
import { compilePolicy } from '../../policy/decide/compile.ts';
import { describedFacts, describedIdentity } from '../../policy/schema/identity-schema.ts';
import { policyOf, QUORUM, warnings } from '../fakes/approvals/quorum-policy.ts';

const page = readFileSync(new URL('../../docs/tutorials/sign-a-release.md', import.meta.url), 'utf8');
const rules = [...page.replaceAll('prod.example', 'example.org').matchAll(/```yaml\n(.*?)```/gs)]
  .map(([, text]) => parse(text))
  .flatMap((block) => block.rules ?? block);
const now = Date.parse('2026-06-01T00:00:00Z');
const sha = 'a'.repeat(40);

test.each([
  ['github', { ref: 'refs/tags/v2.0.0', sha }],
  ['gitlab', { ref: 'v2.0.0', ref_type: 'tag', ref_protected: 'true', sha }],
])("the tutorial's rule for %s refuses the files of another commit", (issuer, claims) => {
  const { quorum, ...rule } = rules.find(({ id }) => id === `${issuer}-files`);
  const text = policyOf({ ...quorum, of: QUORUM.of }, rule);
  const [spiffeId] = rule.workloads;
  const effect = (built) => {
    const statements = [{ issuer: 'build', subject: `sha256:${'ab'.repeat(32)}`, claims: built }];
    const identity = describedIdentity.parse({ evidence: [{ issuer, claims }], statements });
    const request = { now, clockDoubtMs: 0, bytes: 32, content: 'digest', version: 0, peerAddress: '' };
    return compilePolicy(Buffer.from(text), { hash: 'h' }).decide({
      spiffeId,
      operation: 'sign',
      key: 'release/files',
      algorithm: 'ES256',
      decisionInputs: { ...request, ...describedFacts(identity, spiffeId, now) },
    }).effect;
  };
  expect(effect({ commit: sha })).toBe('allow');
  expect(effect({ commit: 'b'.repeat(40) })).toBe('deny');
  expect(effect({})).toBe('deny');
  expect(warnings(text)).toEqual([]);
});
