import { expect, it } from 'vitest';
import { checkOwnRun } from '../../broker/approvals/request/verified-claims.ts';
import { Freezes } from '../../broker/state/freezes.ts';
import { appraised } from '../../test/fakes/identity/attested.ts';
import { partialList } from '../names/partial-list.ts';
import { Activation, compileExpression } from './expression.ts';

const GROUPS = ['kept', 'omitted', 7];
const PARTIAL = partialList(GROUPS, ['kept', 'unheld']);
const evidenceWith = (groups: string) => appraised({ issuer: 'sso', claims: { groups, email: 'e' } });

function evaluate(text: string) {
  const evidence = evidenceWith(PARTIAL);
  const spiffeId = 'spiffe://example.org/w';
  const attested = { evidence: [evidence], onBehalfOf: { subject: spiffeId, priorActors: [], evidence } };
  const query = { spiffeId, operation: 'sign', key: 'k', algorithm: 'ES256', decisionInputs: { attested } };
  const result = compileExpression(text, 'condition').expression.evaluate(new Activation(query, 0, true));
  return result.ok ? result.value : result.message;
}

it.each([
  ['claims.sso.groups.hasItem("kept")', true],
  ['claims.sso.groups.hasItem("unheld")', false],
  ['claims["sso"]["groups"].hasItem("other")', false],
  ['"sso" in claims && has(claims.sso.groups) && claims.sso.email == "e" && subject.id != ""', true],
  ['["other", "kept"].exists(g, subject.claims.sso.groups.hasItem(g))', true],
])('answers %s on a partial list', (text, value) => {
  expect(evaluate(text)).toBe(value);
});

it.each([
  'claims.sso.groups.hasItem("omitted")',
  '!claims.sso.groups.hasItem("7")',
  'subject.claims.sso.groups.hasItem("omitted")',
  'claims.sso.groups.contains("omitted")',
  'subject.claims.sso.groups.matches("omit.*")',
  'claims.sso.groups != "[]"',
  'claims.sso.groups in ["[]"]',
  'size(claims.sso.groups) > 1000',
  'claims.sso["gro" + "ups"].contains("omitted")',
  'claims.exists(i, claims[i].groups.contains("omitted"))',
  '[subject].exists(s, s.claims.sso.groups.contains("omitted"))',
  'claims.sso.groups.lowerAscii().hasItem("omitted")',
  'claims.sso.email.hasItem(claims.sso.groups)',
  '{"a": claims.sso}.a.groups.contains("omitted")',
])('fails to evaluate %s on a partial list', (text) => {
  expect(evaluate(text)).toContain('recorded');
});

it('applies a freeze of a list, whichever of its items were recorded', () => {
  const spellings = [JSON.stringify(GROUPS), PARTIAL, partialList(GROUPS, ['omitted'])];
  for (const frozen of spellings) {
    const freezes = new Freezes({}, {}, [{ kind: 'claim', subject: `sso:groups=${frozen}` }]);
    for (const one of spellings) expect(freezes.hasFrozenClaim(evidenceWith(one))).toBe(true);
    expect(freezes.hasFrozenClaim(evidenceWith(partialList(['kept'], ['kept'])))).toBe(false);
  }
});

it('counts no vote of an approver who is linked by a partial list', () => {
  const approver = { alsoActsAs: [{ issuer: 'sso', claim: 'groups', value: JSON.stringify(GROUPS) }] };
  expect(checkOwnRun(approver, [evidenceWith(PARTIAL)])).toContain('only a part');
});
