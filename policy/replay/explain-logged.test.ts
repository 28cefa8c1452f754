import { expect, it } from 'vitest';
import { policyBytes, rules } from '../../test/fakes/policy/rule-lines.ts';
import { compilePolicy } from '../decide/compile.ts';
import { explainLogged } from './explain-logged.ts';
import { decodeInputs } from './replay-inputs.ts';

const subject = 'spiffe://example.org/app';
const rule = (id: string) =>
  `{id: ${id}, workloads: ["${subject}"], keys: [app/data], operations: [encrypt]}`;
const policy = compilePolicy(policyBytes(rules(rule('own'), rule('foreign'))), { hash: 'h' });
const inputs = { at: 0, bytes: 1, content: 'message', evidence: [], peer: '' };
const entry = {
  kind: 'key-use',
  leaf: 1,
  time: new Date(0).toISOString(),
  subject,
  operation: 'decrypt',
  key: 'app/data',
  algorithm: 'A256GCM',
  decision: 'deny',
  reason: 'POLICY_DENIED',
  inputs,
};

it('names no rule that the reader may not see', () => {
  const explain = (isVisible) => JSON.stringify(explainLogged(entry, policy, isVisible));
  expect(explain(() => true)).toContain('foreign');
  expect(explain((verdict) => verdict.rule === 'own')).not.toContain('foreign');
});

it('reports the recorded denial even if a rule matches on replay', () => {
  expect(explainLogged({ ...entry, operation: 'encrypt' }, policy, () => true)).toMatchObject({
    effect: 'deny',
    refusals: [{ reason: 'POLICY_DENIED', text: expect.stringContaining('it was frozen') }],
  });
});

it('does not replay a malformed encryption context as an absent one', () => {
  expect(decodeInputs({ ...inputs, encryption: { tenant: 'a' } })).toBeDefined();
  expect(decodeInputs({ ...inputs, encryption: { tenant: 1 } })).toBeUndefined();
});
