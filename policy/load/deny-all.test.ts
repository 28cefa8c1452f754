import { describe, expect, it } from 'vitest';
import { file, refusals, warnings } from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { anyGain } from '../diff/any-gain.ts';
import { diffPolicyTexts } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { OPERATIONS } from '../operations.ts';
import { explainRequest, explainText } from '../replay/explain.ts';
import { Simulation } from '../replay/replay.ts';
import { readPolicyText } from './policy-text.ts';

const WITH_KEY = OPERATIONS.filter((name) => name !== 'random');
const allow = (operations, more = {}) => ruleOf('shop', { id: 'shop.uses', operations, ...more });
const deny = (operations, more = {}) => allow(operations, { id: 'shop.stop', effect: 'deny', ...more });
const compile = (...rules) => compilePolicy(file({ rules }), { hash: '' });
const query = (operation, key = 'shop/k') => ({ spiffeId: id('shop/api'), key, operation, algorithm: '' });
const USES = allow(['encrypt', 'generate-data-key'], { keys: ['shop/*'] });

describe('`operations: [all]`', () => {
  it.each(WITH_KEY)('denies %s', (operation) => {
    expect(explainText(explainRequest(compile(USES, deny(['all'])), query(operation)))).toMatch(
      /^deny, by the rule shop.stop\n/,
    );
  });

  it('leaves other keys and `random` alone', () => {
    const policy = compile(USES, deny(['all']), allow(['random'], { id: 'random', keys: undefined }));
    expect(policy.decide(query('encrypt', 'shop/other')).effect).toBe('allow');
    expect(explainText(explainRequest(policy, query('random', '')))).toMatch(
      /^allow.*random is not among the operations that use a key/s,
    );
  });

  it.each([
    [allow(['all']), 'only a deny rule can have `all`'],
    [deny(['all', 'random']), 'write `operations: [all]`'],
    [deny(['all'], { keys: undefined }), 'keys` is missing'],
  ])('is refused in %j, also by an active policy', (rule, message) => {
    expect(refusals(file({ rules: [rule] }), { isInForce: true }).split('\n')).toEqual([
      expect.stringContaining(message),
    ]);
  });

  it('combines with algorithms and conditions without a warning', () => {
    expect(
      warnings(
        file({ rules: [deny(['all'], { algorithms: ['ES256'], when: 'request.operation != "verify"' })] }),
      ),
    ).toEqual([]);
  });

  it("works in a tenant's file, for that tenant's keys only", () => {
    const bytes = withTenants({ shop: { rules: [USES, deny(['all'])] } });
    expect(compilePolicy(bytes, { hash: '' }).decide(query('encrypt')).rule).toBe('shop.stop');
    expect(refusals(withTenants({ shop: { rules: [deny(['all'], { keys: ['bank/k'] })] } }))).toContain(
      'bank/k',
    );
  });

  it('denies logged requests in a simulation', () => {
    const simulation = new Simulation(compile(USES, deny(['all'])));
    const entry = {
      v: 1,
      leaf: 1,
      time: '2026-11-21T07:00:00.000Z',
      kind: 'key-use',
      subject: id('shop/api'),
    };
    simulation.add({
      ...entry,
      ...query('generate-data-key'),
      decision: 'allow',
      rule: 'shop.uses',
      performed: 'yes',
    });
    expect(simulation.report().flips).toMatchObject([{ change: 'now denied', ruleAfter: 'shop.stop' }]);
  });

  it.each([
    [['encrypt'], ['all'], false, 'loses generate-data-key'],
    [WITH_KEY, ['all'], false, 'adds "all"'],
    [['all'], ['encrypt'], true, 'gains generate-data-key'],
    [['all'], WITH_KEY, true, 'drops "all"'],
  ])('from %j to %j is permissive: %s', (old, next, isPermissive, line) => {
    const [before, after] = [old, next].map((names) =>
      readPolicyText(file({ rules: [USES, deny(names)] }), { isInForce: true }),
    );
    const { diff } = diffPolicyTexts(before, after);
    expect(anyGain(before, after, diff) !== undefined).toBe(isPermissive);
    expect(diffLines(diff, String).join('\n')).toContain(line);
  });
});
