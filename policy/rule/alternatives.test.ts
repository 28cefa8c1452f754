import { describe, expect, it } from 'vitest';
import { parse } from 'yaml';
import { load, NOW, QUORUM, RULE, SETTLE } from '../../test/fakes/approvals/quorum-policy.ts';
import { queryAtNoon } from '../../test/fakes/policy/combined-rules.ts';
import { LIMIT, policyWith } from '../../test/fakes/policy/overlapping-rules.ts';
import { compileLoadedPolicy } from '../decide/compile.ts';
import { diffPolicies } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { AccessModel } from '../review/access-model.ts';
import { reviewAccess } from '../review/access-review.ts';
import { usersOfKey } from '../review/key-users.ts';
import { withoutAlternatives } from './alternatives.ts';

const [KEY] = RULE.keys;
const NOTE = 'r1 may serve instead, on other terms';

describe('a declared alternative', () => {
  const approved = { operations: ['sign'], quorum: QUORUM };
  const few = { operations: ['sign'], limits: [LIMIT] };
  const declared = policyWith([
    { ...approved, alternatives: ['r1'] },
    { ...few, alternatives: ['r0'] },
  ]);
  const abilities = [
    { key: KEY, operation: 'sign', algorithms: ['ES256'], rawSigning: false, typedOnly: false },
  ];
  const model = () => new AccessModel(load(declared), { abilities, frozen: [], now: NOW });

  it('is among the conditions of a key user', () => {
    expect(usersOfKey(model(), KEY)[0]).toMatchObject({ rule: 'r0', conditions: [NOTE] });
  });

  it('is listed by the access review', () => {
    expect(reviewAccess(model(), { workloads: [], usage: [], rules: new Map() }).alternatives).toEqual([
      { rule: 'r0', alternative: 'r1', lacks: ['quorum'] },
      { rule: 'r1', alternative: 'r0', lacks: ['limits'] },
    ]);
  });

  it('is named by an explanation', () => {
    const query = { ...queryAtNoon('sign', 'ES256'), spiffeId: SETTLE, key: KEY };
    const [verdict] = compileLoadedPolicy(load(declared), '').explain(query).considered;
    expect(verdict).toMatchObject({ matched: true, missing: [expect.stringContaining('needs 2'), NOTE] });
  });

  it('is a gain in the diff', () => {
    const elsewhere = { ...few, keys: ['other'] };
    const after = policyWith([{ ...approved, alternatives: ['r1'] }, elsewhere]);
    const { diff } = diffPolicies(policyWith([approved, elsewhere]), after);
    expect(diffLines(diff)).toContainEqual(
      expect.stringContaining('the change to alternatives may allow more'),
    );
  });
});

it('removes ids from `alternatives`, and a list that becomes empty', () => {
  const text =
    'rules:\n  - { id: a, alternatives: [x, b] }\n  - id: b\n    alternatives:\n      - x\n      - y\n  - id: x\n';
  expect(parse(withoutAlternatives(text, parse(text).rules, ['x', 'y'])).rules).toEqual([
    { id: 'a', alternatives: ['b'] },
    { id: 'b' },
    { id: 'x' },
  ]);
});
