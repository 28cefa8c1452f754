import { describe, expect, it } from 'vitest';
import { file, load, NOW, refusals } from '../../test/fakes/approvals/quorum-policy.ts';
import { id, ruleOf, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { TYPED_OPERATIONS } from '../operations.ts';

const allow = (operations, more = {}) => ruleOf('shop', { id: 'uses', operations, ...more });
const deny = (operations, more = {}) => allow(operations, { id: 'stop', effect: 'deny', ...more });
const second = (operations, more = {}) => deny(operations, { id: 'second', ...more });
const on = (days) => ({ windows: [{ days, zone: 'UTC' }] });
const check = (...rules) => refusals(file({ rules }));

const MINTS = allow(['sign-jwt'], { keys: ['shop/*'] });
const STOP = deny(['sign']);
const EMERGENCY = { emergency: true };
const OVERRIDABLE = { 'except-emergency': true };
const LAB = { networks: ['10.1.0.0/16'] };
const DRY_RUN = { keys: ['shop/k'], mode: 'observe', until: new Date(NOW + 3_600_000).toISOString() };
const SIGNING = ['sign', ...TYPED_OPERATIONS];

/** Returns the fields that each alternative in the message says to write. */
function editsIn(message: string): object[] {
  return message.split('if that is meant').map((part) => {
    const fields = [...part.matchAll(/`((?:except-)?operations): \[(.*?)\]`/g)];
    return Object.fromEntries(fields.map(([, name, list]) => [name, list.split(', ')]));
  });
}

describe('a deny rule that leaves an equivalent operation open', () => {
  it.each([
    ['sign', 'sign-jwt'],
    ['sign', 'sign-dsse'],
    ['sign', 'sign-ssh-certificate', {}, { ssh: { principals: ['a'], maxLifetime: '1h' } }],
    ...TYPED_OPERATIONS.map((typed) => [typed, 'sign']),
    ['encrypt', 'generate-data-key'],
    ['encrypt', 're-encrypt'],
    ['generate-data-key', 'encrypt'],
    ['decrypt', 're-encrypt', { when: 'request.version == 1' }],
    ['decrypt', 're-encrypt', { algorithms: ['RSA-OAEP-256'] }],
    ['decrypt-raw', 'decrypt'],
    ['decrypt-raw', 're-encrypt'],
    ['verify-mac', 'mac'],
  ])('is refused for %s beside %s, and either edit fixes it', (denied, open, ofDeny = {}, ofAllow = {}) => {
    const uses = allow([open], ofAllow);
    const message = check(uses, deny([denied], ofDeny));
    expect(message).toContain(`\`stop\` denies \`${denied}\`, but the rule \`uses\` may allow \`${open}\``);
    const edits = editsIn(message);
    expect(edits).toHaveLength(2);
    for (const edit of edits) expect(check(uses, deny([denied], { ...ofDeny, ...edit }))).toBe('');
  });

  it('gets an edit that opens no further finding, and keeps earlier exceptions', () => {
    const uses = allow(['encrypt', 're-encrypt', 'mac']);
    const stop = deny(['generate-data-key', 'verify-mac'], { 'except-operations': ['mac'] });
    for (const edit of editsIn(check(uses, stop))) expect(check(uses, { ...stop, ...edit })).toBe('');
  });

  it.each([
    ['an emergency rule allows it', [{ ...MINTS, ...EMERGENCY }, STOP]],
    ['a dry run allows it at any time', [{ ...MINTS, ...DRY_RUN, ...on('tue') }, deny(['sign'], on('mon'))]],
    ['only emergency rules may override it', [MINTS, deny(['sign'], OVERRIDABLE)]],
    ['it excepts another operation', [MINTS, deny(['sign'], { 'except-operations': ['sign-dsse'] })]],
    [
      'the conditions are about different requests',
      [{ ...MINTS, when: 'request.bytes < 5' }, deny(['sign'], { when: 'request.bytes > 5' })],
    ],
    ['a second rule denies other keys', [MINTS, STOP, second(['sign-jwt'], { keys: ['shop/other'] })]],
    ['a second rule denies others', [MINTS, STOP, second(['sign-jwt'], { workloads: [id('shop/x')] })]],
    ['a second rule denies it on Mondays', [MINTS, STOP, second(['sign-jwt'], on('mon'))]],
    ['a second rule denies it in one network', [MINTS, STOP, second(['sign-jwt'], LAB)]],
    ['a second rule denies one algorithm', [MINTS, STOP, second(['sign-jwt'], { algorithms: ['ES256'] })]],
    ['a second rule has a condition', [MINTS, STOP, second(['sign-jwt'], { when: 'request.bytes > 5' })]],
    ['it overrides the second rule', [{ ...MINTS, ...EMERGENCY }, STOP, second(['sign-jwt'], OVERRIDABLE)]],
    ['it only has the id of a generated rule', [MINTS, deny(['sign'], { id: 'typed-only.k', ...on('mon') })]],
  ])('is refused if %s', (_, rules) => {
    expect(check(...rules)).toContain('may allow `sign-jwt`');
  });

  it.each([
    ['it lists the operation', [MINTS, deny(['sign', 'sign-jwt'])]],
    ['it covers all operations', [MINTS, deny(['all'])]],
    ['it is a generated rule', [MINTS, deny(['sign'], { id: 'typed-only.shop.k' })]],
    ['only another caller has it', [{ ...MINTS, workloads: [id('shop/other')] }, STOP]],
    ['only another key has it', [{ ...MINTS, keys: ['shop/other'] }, STOP]],
    ['it is allowed at other times', [{ ...MINTS, ...on('tue') }, deny(['sign'], on('mon'))]],
    ['it is allowed in another network', [{ ...MINTS, networks: ['10.2.0.0/16'] }, deny(['sign'], LAB)]],
    [
      'it is allowed with another algorithm',
      [{ ...MINTS, algorithms: ['ES256'] }, deny(['sign'], { algorithms: ['RS256'] })],
    ],
    [
      'it is allowed to callers with other claims',
      [
        { ...MINTS, when: 'claims.ci.ref == "main"' },
        deny(['sign'], { when: 'claims.ci.ref != "main" && request.bytes > 5' }),
      ],
    ],
    ['the emergency rule overrides it anyway', [{ ...MINTS, ...EMERGENCY }, deny(['sign'], OVERRIDABLE)]],
    ['a second rule denies it', [MINTS, STOP, second(['all'])]],
    ['a second rule denies it to ordinary rules', [MINTS, STOP, second(['sign-jwt'], OVERRIDABLE)]],
    [
      'a second rule denies it for longer',
      [MINTS, deny(['sign'], on('mon')), second(['all'], on('mon-fri'))],
    ],
    ['a second rule denies it in the same network', [MINTS, deny(['sign'], LAB), second(['all'], LAB)]],
    ['it denies one typed operation beside another', [MINTS, deny(['sign-dsse'])]],
    ['a migration never sees the plaintext', [allow(['re-encrypt']), deny(['decrypt'])]],
    [
      'AES authenticates the header',
      [allow(['decrypt'], { algorithms: ['A256GCM'] }), deny(['decrypt-raw'])],
    ],
  ])('is accepted if %s', (_, rules) => {
    expect(check(...rules)).toBe('');
  });

  it('is accepted once it has expired', () => {
    const bytes = file({ rules: [MINTS, deny(['sign'], { 'not-after': '2020-01-01T00:00:00Z' })] });
    expect(refusals(bytes, { now: Date.UTC(2021, 0) })).toBe('');
    expect(refusals(bytes, { now: Date.UTC(2019, 0) })).toContain('may allow `sign-jwt`');
  });

  it('is tolerated in an active policy', () => {
    expect(load(file({ rules: [MINTS, STOP] }), { isInForce: true })).toMatchObject({
      issues: [],
      tolerated: [{ id: ['open-operation', 'stop', 'uses', 'sign-jwt'] }],
    });
  });

  it('is refused if the search does not finish', () => {
    const many = (make) => Array.from({ length: 500 }, (_, i) => make(i));
    const wide = { keys: ['**'], workloads: [id('**')] };
    const uses = many((i) => allow(['sign-jwt'], { id: `uses${i}`, ...wide, algorithms: ['ES256'] }));
    const stops = many((i) => deny(['sign'], { id: `stop${i}`, ...wide, algorithms: ['RS256'] }));
    const { tolerated } = load(file({ rules: [...uses, ...stops] }), { isInForce: true });
    expect(tolerated[0].issue.message).toContain('too many');
  });
});

describe('with tenants', () => {
  const tenantRule = (rule) => ({ ...rule, id: `shop.${rule.id}` });
  const inShop = (...rules) => ({ rules: rules.map(tenantRule) });

  it.each([[''], [inShop(MINTS)], [inShop(deny(['all']))]])(
    "refuses the platform's rule alike, whatever the tenant's file is: %j",
    (shop) => {
      expect(load(withTenants({ platform: { rules: [STOP] }, shop })).issues.at(0)).toMatchObject({
        file: 'p.yaml',
        message: expect.stringContaining('but the tenant `shop` may allow `sign-jwt`'),
      });
      expect(refusals(withTenants({ platform: { rules: [deny(SIGNING)] }, shop }))).toBe('');
    },
  );

  it.each([
    ['other keys', [deny(['sign'], { keys: ['own/*'] })]],
    ['other workloads', [deny(['sign'], { workloads: [id('own/*')] })]],
    ['a second rule of the platform', [STOP, second(['all'])]],
  ])("accepts the platform's rule for %s", (_, rules) => {
    expect(refusals(withTenants({ platform: { rules }, shop: inShop(MINTS) }))).toBe('');
  });

  it("lets no rule close it that a tenant's emergency rule could override", () => {
    const rules = [STOP, second(['all'], OVERRIDABLE)];
    expect(refusals(withTenants({ platform: { rules } }))).toContain('the tenant `shop` may allow');
  });

  it.each([[[]], [[{ ...MINTS, id: 'secret' }]], [[second(['all'])]]])(
    "refuses a tenant's rule alike, whatever the platform's rules are: %j",
    (rules) => {
      expect(load(withTenants({ platform: { rules }, shop: inShop(STOP) })).issues.at(0)).toMatchObject({
        file: 'p.yaml#shop',
        message: expect.stringContaining('but the platform may allow `sign-jwt`'),
      });
      expect(refusals(withTenants({ platform: { rules }, shop: inShop(STOP, second(['all'])) }))).toBe('');
    },
  );
});

it('refuses a deny rule whose algorithms exclude one of its operations', () => {
  expect(check(deny(['sign', 'mac'], { algorithms: ['ES256'] }))).toMatch(/never denies `mac`.*add .*HS256/);
  expect(check(deny(['sign', 'mac'], { algorithms: ['ES256', 'HS256'] }))).toBe('');
  expect(check(deny(['all'], { algorithms: ['ES256'] }))).toBe('');
});
