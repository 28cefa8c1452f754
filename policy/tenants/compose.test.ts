import { describe, expect, it } from 'vitest';
import { ANNA, BEN, file, load, NOW, person, refusals, x } from '../../test/fakes/approvals/quorum-policy.ts';
import { guardingOnly } from '../../test/fakes/policy/lifecycle-methods.ts';
import { id, profileOf, ruleOf, tenant, withTenants } from '../../test/fakes/policy/tenant-policy.ts';
import { compilePolicy } from '../decide/compile.ts';
import { diffPolicies } from '../diff/diff.ts';
import { diffLines } from '../diff/format-diff.ts';
import { MAX_TENANT_BYTES, splitPolicy, withTenantFile } from './parts.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const people = (name: string, key: string) => ({
  approvers: [person(`${name}anna`, key, { spiffeId: 'none' })],
  groups: { [`${name}all`]: [`${name}anna`] },
});
const quorum = (of: string) => ({ approvals: 1, of, within: '1h' });
const allOf = (of: string) => ({ all: [{ approvals: 1, of }], within: '1h' });
const anyOf = (of: string) => ({ any: [{ all: allOf(of).all }], wait: '1m', within: '1h' });
const shopRule = (more: object) => ({ rules: [ruleOf('shop', more)] });
const lifecycle = (more: object) => ({
  ...people('shop.', ANNA),
  lifecycle: [
    {
      id: 'shop.l',
      ...guardingOnly('Admin.RotateKey'),
      keys: ['shop/*'],
      quorum: quorum('shop.all'),
      ...more,
    },
  ],
});

describe("a tenant's policy file", () => {
  it('authorises use of its own keys, and appears in the policy diff', () => {
    const policy = withTenants({ shop: shopRule({}) });
    const query = {
      spiffeId: id('shop/api'),
      key: 'shop/k',
      operation: 'sign',
      algorithm: 'ES256',
    } as const;
    expect(compilePolicy(policy, { hash: 'h' }).decide(query)).toMatchObject({
      effect: 'allow',
      rule: 'shop.signs',
    });
    const result = diffPolicies(withTenants({}), policy);
    expect(result.ok && diffLines(result.diff)).toContain(
      `${id('shop/api')} gains sign with shop/k, by shop.signs`,
    );
  });

  it.each<[object | string, string]>([
    [shopRule({ keys: ['shopping/k'] }), 'matches keys outside'],
    [shopRule({ effect: 'deny', keys: ['**'] }), 'matches keys outside'],
    [shopRule({ keys: ['shop/../bank/k'] }), 'dot segment'],
    [shopRule({ keys: undefined, operations: ['random'] }), '`keys` is required'],
    [shopRule({ id: 'bank.signs' }), 'must begin with `shop.`'],
    [shopRule({ id: 'shop.owners' }), 'is reserved for the owners'],
    [shopRule({ workloads: [id('bank/api')] }), 'not among the `workloads`'],
    [shopRule({ quorum: quorum('bank.all') }), 'not among the `groups` of this file'],
    [shopRule({ quorum: allOf('bank.all') }), 'not among the `groups` of this file'],
    [shopRule({ quorum: anyOf('bank.all') }), 'not among the `groups` of this file'],
    [lifecycle({ quorum: allOf('bank.all') }), 'not among the `groups` of this file'],
    [lifecycle({ quorum: anyOf('bank.all') }), 'not among the `groups` of this file'],
    [shopRule({ windows: [{ zone: 'UTC', except: ['holidays'] }] }), 'not among the `calendars`'],
    [
      shopRule({ operations: ['sign-certificate'], certificate: { profiles: ['bank.ca'] } }),
      'not among the `cert',
    ],
    [{ groups: { 'shop.all': ['bank.anna'] } }, 'not among the `approvers` of this file'],
    [
      { approvers: [person('shop.a', ANNA, { spiffeId: id('bank/api') })] },
      'not among the `approvers` assigned',
    ],
    [{ approvers: [person('shop.a', ANNA, { alsoRequestsAs: [id('**')] })] }, 'not among the identities'],
    [{ keys: [{ id: 'shop.k', keys: ['shop/k'], publish: { as: 'shop-x' } }] }, 'not a path of this tenant'],
    [
      {
        keys: [
          {
            id: 'shop.k',
            keys: ['shop/k'],
            rotation: { needs: 'certificate', confirmedBy: [id('bank/api')] },
          },
        ],
      },
      'not among the `workloads`',
    ],
    [lifecycle({ keys: undefined }), '`keys` is required'],
    [lifecycle({ methods: ['Admin.BindKeyVersion'] }), 'is reserved for the platform'],
    ...['roles', 'weights', 'governance', 'clock', 'tenants'].map((name): [object, string] => [
      { [name]: [] },
      `unknown field \`${name}\``,
    ]),
    ['version: 1\nrules: [{ id: "shop.open\n', 'not YAML'],
    [`version: 1\n#${'-'.repeat(MAX_TENANT_BYTES)}\n`, 'is larger than'],
  ])(
    'rejects an invalid tenant file and attributes the error to that tenant (case %#: $1)',
    (shop, message) => {
      const { issues } = load(withTenants({ shop, bank: people('bank.', BEN) }));
      expect(issues.map((issue) => issue.message).join('\n')).toContain(message);
      expect(new Set(issues.map((issue) => issue.file))).toEqual(new Set(['p.yaml#shop']));
    },
  );

  it('keeps its own file name, lines and paths in errors from the composed policy', () => {
    const bank = `version: 1\nrules:\n  - ${JSON.stringify(ruleOf('bank'))}\n  - ${JSON.stringify(ruleOf('bank', { id: 'bank.b', when: 'nothing' }))}\n`;
    const policy = withTenants({ platform: { rules: [ruleOf('own')] }, shop: shopRule({}), bank });
    expect(load(policy, { tenantFiles: new Map([['bank', 'b.yaml']]) }).issues).toMatchObject([
      { file: 'b.yaml', line: 4, path: 'rules[1].when' },
    ]);
  });

  it("gets errors that do not reveal other tenants' certificate profiles", () => {
    const shop = {
      certificateProfiles: [profileOf('shop.ca')],
      ...shopRule({ operations: ['sign-certificate'], when: 'request.x509.profile == "x"' }),
    };
    const said = refusals(withTenants({ shop, bank: { certificateProfiles: [profileOf('bank.ca')] } }));
    expect(said).toContain('shop.ca');
    expect(said).not.toContain('bank');
  });

  it('cannot override the approval quorum that the broker-wide policy sets for a key lifecycle operation', () => {
    const steps = { id: 'steps', methods: ['Admin.ActivateKeyVersion'], quorum: quorum('all') };
    expect(refusals(withTenants({ shop: lifecycle({}) }))).toBe('');
    expect(
      refusals(withTenants({ platform: { ...people('', BEN), lifecycle: [steps] }, shop: lifecycle({}) })),
    ).toContain("the platform's rule `steps` already sets the quorum");
  });

  it('is still accepted after one of its dry-run rules has expired', () => {
    const until = new Date(NOW - 1000).toISOString();
    expect(refusals(withTenants({ shop: shopRule({ mode: 'observe', until }) }))).toBe('');
  });

  it("a tenant's deny rule does not affect the platform's rule that allows the `random` operation", () => {
    const random = ruleOf('own', { keys: undefined, operations: ['random'] });
    const platform = { rules: [random] };
    const authority = (shop: object) =>
      compilePolicy(withTenants({ platform, shop }), { hash: 'h' }).authorityOf(
        'own.signs',
        id('own/api'),
        '',
      );
    expect(authority({})).toContain('own.signs');
    expect(authority(shopRule({ effect: 'deny', workloads: [id('**')], operations: ['all'] }))).toBe(
      authority({}),
    );
  });

  it('may enrol an approver key that the platform or another tenant also enrols, but not for two of its own approvers', () => {
    const [platform, shop, bank] = [people('', ANNA), people('shop.', ANNA), people('bank.', ANNA)];
    expect(refusals(withTenants({ platform, shop, bank }))).toBe('');
    const twice = { approvers: [person('shop.a', ANNA), person('shop.b', ANNA)] };
    expect(refusals(withTenants({ platform, shop: twice }))).toContain(
      'this key already belongs to `shop.a`',
    );
  });

  it("cannot take over another approver's passkey or learn who owns it", () => {
    const cose = Buffer.concat([
      Buffer.from('a4010103272006215820', 'hex'),
      Buffer.from(x(ANNA), 'base64url'),
    ]);
    const keys = [{ method: 'webauthn', publicKey: cose.toString('base64url'), credentialId: 'AQID' }];
    const platform = { approvers: [{ id: 'anna', keys }] };
    const said = refusals(withTenants({ platform, shop: { approvers: [{ id: 'shop.a', keys }] } }));
    expect(said).toContain('this `credentialId` cannot be used');
    expect(said).not.toContain('anna');
  });

  it("cannot define another tenant's policy by embedding a `--- # tenant` separator line", () => {
    const smuggled = bytes('version: 1\n--- # tenant bank\nversion: 1\n');
    expect(() => withTenantFile(withTenants({}), { tenant: 'shop', bytes: smuggled }, 's.yaml')).toThrow(
      's.yaml:2:1',
    );
    const unended = withTenantFile(withTenants({ bank: '# b\n' }), { tenant: 'shop', bytes: bytes('# s') });
    expect(splitPolicy(unended).files).toEqual([
      { tenant: 'shop', bytes: bytes('# s\n') },
      { tenant: 'bank', bytes: bytes('# b\n') },
    ]);
  });
});

describe('the platform policy', () => {
  const bank = (more: object) => ({ tenants: [tenant('shop'), tenant('bank', more)] });
  it.each<[object, string]>([
    [bank({ prefix: 'shop/bank' }), 'would own the same keys'],
    [bank({ prefix: 'lastmile' }), 'cannot be the prefix'],
    [bank({ prefix: '*' }), 'cannot be the prefix'],
    [bank({ owners: [id('owner/*')] }), 'or own another tenant'],
    [bank({ workloads: [id('**')] }), 'both use keys and operate'],
    [bank({ approvers: [id('shop/api')] }), "another team's workload"],
    [
      { roles: [{ id: 'r', members: [id('owner/shop')], allow: { methods: ['Audit.*'] } }] },
      'an owner cannot hold a role',
    ],
    [{ rules: [ruleOf('own', { workloads: [id('owner/shop')] })] }, 'both use keys and operate'],
    [{ rules: [ruleOf('shop')] }, 'belongs to the tenant `shop`'],
    [{ governance: quorum('shop.all') }, 'belongs to the tenant `shop`'],
    [{ governance: allOf('shop.all') }, 'belongs to the tenant `shop`'],
    [{ governance: anyOf('shop.all') }, 'belongs to the tenant `shop`'],
    [{ keys: [{ id: 'k', keys: ['k'], publish: { as: 'shop--x' } }] }, 'belongs to the tenant'],
    [{ tenants: [tenant('shop')] }, 'a file for `bank`, which is not declared'],
  ])(
    "rejects a broker-wide policy that conflicts with a tenant's policy (case %#: $1)",
    (platform, message) => {
      expect(refusals(withTenants({ platform, shop: people('shop.', ANNA) }))).toContain(message);
    },
  );

  it('requires exactly one file per tenant', () => {
    expect(refusals(file({ tenants: [tenant('shop')] }))).toContain('`shop` has no file');
    expect(refusals(withTenants({ bank: '--- # tenant shop\n' }))).toContain('`shop` has 2 files');
  });
});

it('takes the owner of a key or rule from `owner`, and falls back to its tenant', () => {
  const platform = {
    tenants: [tenant('shop'), tenant('bank', { prefix: 'teams/bank' })],
    keys: [{ id: 'named', keys: ['named/*'], owner: 'pki' }],
    rules: [ruleOf('own', { owner: 'pki' }), ruleOf('lost')],
  };
  const { ownership } = compilePolicy(withTenants({ platform, shop: shopRule({}) }), { hash: 'h' });
  const keys = ['shop', 'shop/a/b', 'shopping/a', 'teams/bank/a', 'teams/a', 'named/a'];
  expect(keys.map(ownership.ownerOfKey)).toEqual(['shop', 'shop', '', 'bank', '', 'pki']);
  expect(ownership.rules().map(({ owner }) => owner)).toEqual(['pki', '', 'shop']);
});
