import { describe, expect, it } from 'vitest';
import { contextProblem } from '../../broker/base/context-limits.ts';
import { compilePolicy } from '../decide/compile.ts';
import { buildExplainQuery } from '../decide/explain-query.ts';
import { possibleGain } from '../diff/restrictive-change.ts';
import { checkPolicy } from '../load/check.ts';
import { readPolicyText } from '../load/policy-text.ts';
import type { RequestContext } from '../names/request-context.ts';
import { loadCases, runCases } from '../replay/cases.ts';
import { readRecordedEntry } from '../replay/recorded-entry.ts';
import { encodeInputs } from '../replay/replay-inputs.ts';

const CI = 'spiffe://example.org/ci';
const TERMS = 'context: { require: [reason], ticket: ["REL-*", "INC-*"] }';
const bytesOf = (terms: string, scope = 'keys: [release/code], operations: [sign]') =>
  Buffer.from(`version: 1\nrules:\n  - { id: release, workloads: ["${CI}"], ${scope}, ${terms} }\n`);
const policyOf = (terms: string) => compilePolicy(bytesOf(terms), { hash: 'sha256:0' });
const query = (context?: RequestContext) =>
  buildExplainQuery(
    {
      workload: CI,
      key: 'release/code',
      operation: 'sign',
      algorithm: 'ES256',
      at: '',
      clockDoubtMs: 0,
      content: '',
      bytes: 1,
      version: 0,
      evidence: [],
      peerAddress: '',
      facts: '',
      context,
    },
    { nowMs: 1, uncertaintyMs: 0 },
  );

describe('validation of the caller-supplied request context', () => {
  it.each([
    ['tool', 128],
    ['artefact', 512],
    ['reason', 512],
    ['ticket', 128],
  ])('limits %s to %d bytes', (field, max) => {
    expect(contextProblem({ [field]: 'é'.repeat(max / 2) })).toBeUndefined();
    expect(contextProblem({ [field]: `${'é'.repeat(max / 2)}x` })).toContain(`over ${max} bytes`);
  });

  it.each([0, 0x9, 0xa, 0x1b, 0x7f, 0x9b, 0x61c, 0x200f, 0x2028, 0x202e, 0x2066, 0xd800])(
    'rejects the control, bidirectional or surrogate code point %d',
    (code) => {
      expect(contextProblem({ reason: `a${String.fromCharCode(code)}b` })).toContain(
        'control or bidirectional',
      );
    },
  );

  it('accepts right-to-left text and emoji', () => {
    expect(contextProblem({ reason: 'שלום 👩\u200d💻' })).toBeUndefined();
  });
});

describe('a rule with `context`', () => {
  it.each([
    [{ reason: 'release', ticket: 'INC-1' }, []],
    [undefined, ['`reason` is missing', '`ticket` is missing']],
    [{ reason: ' \u200b', ticket: 'REL-1' }, ['`reason` is missing']],
    [{ reason: 'release', ticket: 'xREL-1' }, ['`ticket` must match INC-* or REL-*']],
  ])(
    'requires a reason and a matching ticket, and lists any that are lacking in the context %j',
    (context, gaps) => {
      const { effect, missing = [], considered } = policyOf(TERMS).explain(query(context));
      expect(effect).toBe(gaps.length === 0 ? 'allow' : 'deny');
      expect(missing).toEqual(gaps.map((gap) => `rule release: context ${gap}`));
      expect(considered[0]!.missing).toEqual(gaps.map((gap) => `context ${gap}`));
    },
  );

  it('denies a request if its encryption context is not available to the policy engine', () => {
    expect(policyOf(TERMS).decide({ ...query(), decisionInputs: undefined }).effect).toBe('deny');
  });

  it.each([
    [bytesOf('context: {}'), 'is empty'],
    [bytesOf('context: { require: [why] }'), 'why'],
    [bytesOf(`effect: deny, ${TERMS}`), 'a deny rule cannot have `context`'],
    [bytesOf(TERMS, 'operations: [random]'), 'have no context'],
  ])('is rejected if it is invalid (%#)', (bytes, message) => {
    expect(JSON.stringify(checkPolicy(bytes, {}).issues)).toContain(message);
  });

  it('invalidates approvals if its context requirements change, but not if they are only reordered', () => {
    const authority = (terms: string) => policyOf(terms).authorityOf('release', CI, 'release/code');
    expect(authority('context: { ticket: ["INC-*", "REL-*"], require: [ticket, reason] }')).toBe(
      authority(TERMS),
    );
    expect(authority('context: { require: [ticket, reason] }')).not.toBe(authority(TERMS));
    expect(authority('proof: required')).not.toContain('context');
  });

  it('can be tested by policy test cases that supply a `context`', () => {
    const cases = (context: string) =>
      loadCases(
        Buffer.from(
          `version: 1\ncases:\n  - { name: a, workload: "${CI}", key: release/code, operation: sign, requests: [{ expect: deny }, { context: ${context}, expect: allow }] }`,
        ),
      );
    const loaded = cases('{ reason: release, ticket: REL-1 }');
    expect(loaded.ok && runCases(loaded.cases, policyOf(TERMS))).toMatchObject({ passed: 1 });
    expect(cases('{ reason: "a\\nb" }').ok).toBe(false);
  });

  it.each([
    [{ reason: 'release', ticket: 'REL-1' }, 'allow'],
    [undefined, 'deny'],
  ])('decides a replayed audit entry by its recorded caller context %j', (callerContext, effect) => {
    const inputs = encodeInputs(query().decisionInputs);
    const recorded = readRecordedEntry({
      kind: 'key-use',
      decision: 'allow',
      operation: 'sign',
      leaf: 1,
      time: '',
      subject: CI,
      key: 'release/code',
      inputs,
      callerContext,
    });
    expect(recorded.kind === 'request' && policyOf(TERMS).decide(recorded.request.query).effect).toBe(effect);
  });

  it.each([
    ['description: none', TERMS, true],
    [TERMS, 'context: { require: [reason, tool], ticket: ["REL-*"] }', true],
    ['context: { require: [ticket] }', TERMS, true],
    [TERMS, 'description: none', false],
    [TERMS, 'context: { require: [reason, ticket] }', false],
    [TERMS, 'context: { ticket: ["REL-*"] }', false],
  ])(
    'decides whether changing the allowed encryption context from %s to %s grants no new access: %s',
    (before, after, isRestrictive) => {
      expect(
        possibleGain(readPolicyText(bytesOf(before)), readPolicyText(bytesOf(after))) === undefined,
      ).toBe(isRestrictive);
    },
  );
});
