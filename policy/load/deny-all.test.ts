import { describe, expect, it } from 'vitest';
import { file, load, refusals, warnings } from '../../test/fakes/approvals/quorum-policy.ts';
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
const on = (days) => ({ windows: [{ days, zone: 'UTC' }] });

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
    const [before, after] = [old, next].map((names) => readPolicyText(file({ rules: [USES, deny(names)] })));
    const { diff } = diffPolicyTexts(before, after);
    expect(anyGain(before, after, diff) !== undefined).toBe(isPermissive);
    expect(diffLines(diff, String).join('\n')).toContain(line);
  });
});

describe('a rule that denies `encrypt`', () => {
  const ENCRYPT = deny(['encrypt']);
  const dataKeys = (more) => deny(['generate-data-key'], { id: 'second', ...more });

  it.each([
    ['allows', [USES, ENCRYPT]],
    ['allows', [USES, ENCRYPT, dataKeys({ keys: ['shop/other'] })]],
    ['may allow', [USES, ENCRYPT, dataKeys(on('mon'))]],
    ['may allow', [USES, deny(['encrypt'], { when: 'request.bytes > 5' })]],
  ])('gets a warning that another %s data keys', (verb, rules) => {
    expect(warnings(file({ rules }))).toEqual([
      expect.stringContaining(`\`shop.uses\` ${verb} the same caller \`generate-data-key\``),
    ]);
  });

  it.each([
    ['it also names data keys', [USES, deny(['encrypt', 'generate-data-key'])]],
    ['it covers all operations', [USES, deny(['all'])]],
    ['a second rule denies them', [USES, ENCRYPT, dataKeys({})]],
    [
      'a second rule denies them at the same times',
      [USES, deny(['encrypt'], on('mon')), dataKeys(on('mon'))],
    ],
    ['only another caller has them', [{ ...USES, workloads: [id('shop/other')] }, ENCRYPT]],
    ['they are allowed at other times', [{ ...USES, ...on('tue') }, deny(['encrypt'], on('mon'))]],
    ['it denies `sign` beside typed signing instead', [allow(['sign-jwt']), deny(['sign'])]],
  ])('gets none if %s', (_, rules) => {
    expect(warnings(file({ rules }))).toEqual([]);
  });

  it("names no rule of the platform in a tenant's warning", () => {
    const platform = { rules: [{ ...USES, id: 'everywhere', keys: ['**'] }] };
    expect(load(withTenants({ platform, shop: { rules: [ENCRYPT] } })).warnings).toMatchObject([
      { file: 'p.yaml#shop', message: expect.stringContaining('but another rule allows') },
    ]);
  });
});
