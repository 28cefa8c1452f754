import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { requiredApprovalRules } from '../../../../policy/decide/rule-quorum.ts';
import { People } from '../../../../test/fakes/approvals/approvers.ts';
import { KeyUseFixture, policyOf } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, callAdmin, operatorServicesOf } from '../../../../test/fakes/key-use/operator-services.ts';
import { guardingOnlyYaml } from '../../../../test/fakes/policy/lifecycle-methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import type { OperatorServices } from '../../operator-service.ts';

const POLICY = `
version: 1
approvers:
  - id: anna
    spiffeId: none
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"11qYAYKxCrfVS_7TyWQHOg7hcvPapiMlrwIaaPcHURo"}' }]
groups: { security: [anna] }
lifecycle:
  - id: production-keys
    ${guardingOnlyYaml(['Admin.CreateKey', 'Admin.ImportKey'], '\n    ')}
    keys: ["app/**"]
    quorum: { approvals: 1, of: security, within: 1d }
roles:
  - id: operators
    members: ["${ALICE}"]
    allow: { methods: [Admin.*] }
`;

let fixture: KeyUseFixture;
let people: People;
let services: OperatorServices;

beforeEach(() => {
  fixture = new KeyUseFixture();
  fixture.policy = policyOf(POLICY);
  people = new People();
  services = operatorServicesOf(fixture, { approvals: () => people });
});
afterEach(() => fixture.close());

const admin = (method: string, request: object) => callAdmin(services, method, request);

it('an approval to resume a suspended key cannot re-enable decryption after the key is marked compromised', async () => {
  fixture.policy = policyOf(
    POLICY.replace(/methods: .*\n.*except-methods.*/, 'methods: [Admin.ResumeKeyVersion]'),
  );
  const key = await fixture.create('app/box', 'A256GCM');
  const asked = { key: key.name, version: 1, reason: 'ticket 4711' };
  await fixture.catalog.changeStates([key], 'suspended');
  await expect(admin('ResumeKeyVersion', asked)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  people.approve(people.asked[0]);
  await admin('CompromiseKeyVersion', asked);
  const again = admin('ResumeKeyVersion', { ...asked, stillDecrypt: true });
  await expect(again).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  expect(JSON.parse((people.asked[1]!.content as { text: string }).text)).toMatchObject({
    stillDecrypt: true,
  });
});

const KEY = { key: 'app/new', algorithms: ['ES256'] };
const required = { reason: 'APPROVAL_REQUIRED', metadata: { approval: 'a-1' } };

describe('an import into a key that a quorum protects', () => {
  const RULES = `rules:
  - { id: release, workloads: [spiffe://example.org/ci], keys: ["app/**"], operations: [sign], quorum: { approvals: 1, of: release, within: 1h } }
`;
  const OTHER_VOTERS = POLICY.replace('[anna] }', '[anna], release: [anna] }') + RULES;
  const UNGUARDED = OTHER_VOTERS.replace('keys: ["app/**"]', 'keys: [other]');
  const NEXT = { ckaId: '0a', next: true };
  const WRAPPED = { wrapped: { blob: Buffer.from('a'), unwrappingKey: 'k', mechanism: 'aes-kwp' } };
  const GOVERNANCE = 'governance: { approvals: 1, of: security, within: 1h }\n';
  const refused = { reason: 'POLICY_DENIED', message: expect.stringContaining('1 approval of release') };
  const importUnder = (policy: string, source: object) => {
    fixture.policy = policyOf(policy);
    return admin('ImportKey', { ...KEY, token: 'one', ...source });
  };

  it.each([
    ['a next version', UNGUARDED, NEXT],
    ['a wrapped first version', UNGUARDED, WRAPPED],
    ['a next version, under `governance` alone', UNGUARDED + GOVERNANCE, NEXT],
    ['a next version, under a lifecycle rule with other voters', OTHER_VOTERS, NEXT],
  ])('is refused for %s', async (_, policy, source) => {
    await expect(importUnder(policy, source)).rejects.toMatchObject(refused);
    expect(people.asked).toEqual([]);
  });

  it.each([
    ["the quorum's voters", OTHER_VOTERS.replace('of: security', 'of: release')],
    ['any voters, under `governance`', OTHER_VOTERS + GOVERNANCE],
  ])('asks for the votes of a lifecycle rule with %s', async (_, policy) => {
    await expect(importUnder(policy, NEXT)).rejects.toMatchObject(required);
  });

  it("takes the token's own object as a first version", async () => {
    const ckaId = '0a'.repeat(16);
    fixture.token.place({ ckaId, label: 'old', spec: { type: 'ec', curve: 'P-256' }, purpose: 'sign' });
    await importUnder(UNGUARDED, { ckaId });
    expect(fixture.catalog.versions(KEY.key)).toHaveLength(1);
  });

  it('is refused if the quorum is added during the import', async () => {
    const importKey = async (_options: unknown, recheck: () => void) => {
      fixture.policy = policyOf(UNGUARDED);
      recheck();
    };
    services = {
      ...services,
      administration: { importKey } as unknown as OperatorServices['administration'],
    };
    await expect(importUnder(UNGUARDED.replace(RULES, ''), NEXT)).rejects.toMatchObject(refused);
  });
});

describe('key lifecycle approvals', () => {
  it('creates the key after approval and records the approval in the audit entry', async () => {
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject(required);
    expect(fixture.tokens.flatMap((token) => token.objects)).toEqual([]);
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      reason: 'APPROVAL_REQUIRED',
      performed: 'no',
      detail: { approval: 'a-1' },
    });
    const [approvalRequirement] = people.asked;
    expect(approvalRequirement).toMatchObject({
      requester: ALICE,
      operation: 'Admin.CreateKey',
      key: 'app/new',
      content: { kind: 'shown', type: 'key' },
      allowance: { rule: 'production-keys', quorum: { approvals: 1, groups: ['security'], uses: 1 } },
    });
    expect(JSON.parse((approvalRequirement!.content as { text: string }).text)).toMatchObject({
      key: 'app/new',
      algorithms: ['ES256'],
      rawSigning: false,
    });
    people.approve(approvalRequirement);
    await admin('CreateKey', KEY);
    expect(fixture.catalog.versions('app/new')).toHaveLength(1);
    expect(fixture.log.of('method').at(-1)).toMatchObject({
      performed: 'yes',
      detail: { approval: { id: 'a-1', votes: [4] } },
    });
    expect(people.left).toBe(0);
  });

  it.each<[string, object]>([
    ['name', { key: 'app/other' }],
    ['purpose', { purpose: 'encrypt' }],
    ['algorithm', { algorithms: ['ES384'] }],
    ['token', { tokens: ['one'] }],
    ['size', { modulusBits: 4096 }],
    ['verification', { verify: 'never' }],
    ['raw signing flag', { rawSigning: true }],
  ])('does not create a key whose %s differs from the approved request', async (_, change) => {
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject(required);
    people.approve(people.asked[0]);
    await expect(admin('CreateKey', { ...KEY, ...change })).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
    expect(fixture.catalog.all()).toEqual([]);
    expect(people.left).toBe(1);
  });

  it('leaves the approval available for a retry when key creation fails', async () => {
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject(required);
    people.approve(people.asked[0]);
    services = {
      ...services,
      administration: {
        create: () => Promise.reject(new Failure('TOKEN_UNREACHABLE', 'away')),
      } as unknown as OperatorServices['administration'],
    };
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
    expect(people.left).toBe(1);
  });

  it('consumes the approval when the outcome of key creation is unknown', async () => {
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject(required);
    people.approve(people.asked[0]);
    services = {
      ...services,
      administration: {
        create: () => Promise.reject(new Failure('TOKEN_UNREACHABLE', 'away', { performed: 'unknown' })),
      } as unknown as OperatorServices['administration'],
    };
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
    expect(people.left).toBe(0);
  });

  it.each<[string, object, object]>([
    ['by CKA_ID', { ckaId: '0a' }, { ckaId: '0b' }],
    ['by label', { label: 'a' }, { label: 'b' }],
    [
      'wrapped',
      { wrapped: { blob: Buffer.from('a'), unwrappingKey: 'k', mechanism: 'aes-kwp' } },
      { wrapped: { blob: Buffer.from('b'), unwrappingKey: 'k', mechanism: 'aes-kwp' } },
    ],
  ])('binds an ImportKey approval to the source key (%s)', async (_, source, other) => {
    const request = { ...KEY, token: 'one' };
    await expect(admin('ImportKey', { ...request, ...source })).rejects.toMatchObject(required);
    people.approve(people.asked[0]);
    await expect(admin('ImportKey', { ...request, ...other })).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
    expect(people.asked).toHaveLength(2);
    // The approved request passes the approval check and reaches the token.
    await expect(admin('ImportKey', { ...request, ...source })).rejects.not.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
  });

  it('ImportKey needs a new approval if the `asIs` option is added to an approved request, and no approval for a dry run', async () => {
    const request = { ...KEY, token: 'one', ckaId: '0a' };
    const textOf = (at: number) => (people.asked[at]!.content as { text: string }).text;
    await expect(admin('ImportKey', request)).rejects.toMatchObject(required);
    expect(textOf(0)).toBe(
      '{"algorithms":["ES256"],"ckaId":"0a","key":"app/new","purpose":"","rawSigning":false,"source":"ckaId","token":"one","verify":""}',
    );
    people.approve(people.asked[0]);
    await expect(admin('ImportKey', { ...request, asIs: true })).rejects.toMatchObject({
      reason: 'APPROVAL_REQUIRED',
    });
    expect(JSON.parse(textOf(1))).toEqual({ ...JSON.parse(textOf(0)), asIs: true });
    const spec = { type: 'ec', curve: 'P-256' } as const;
    const wide = { usages: ['sign', 'derive'], modifiable: true };
    fixture.token.place({ ckaId: '0a'.repeat(16), label: 'old', spec, purpose: 'sign' }, wide);
    const dryRun = { ...KEY, token: 'one', narrow: true, narrowDryRun: { label: 'old' } };
    expect(await admin('ImportKey', dryRun)).toMatchObject({ wouldNarrow: ['derive'] });
    expect(fixture.token.count('narrow')).toBe(0);
    expect(fixture.catalog.all()).toEqual([]);
  });

  it('denies RotateKey if preparing and activating a version have different approval rules, unless a rule names RotateKey', async () => {
    const lifecycle = (methods: string): string => `
  - id: ${methods.replace('.', '-')}
    ${guardingOnlyYaml(methods.split(', '), '\n    ')}
    keys: ["app/**"]
    quorum: { approvals: 1, of: security, within: 1d }`;
    const steps = lifecycle('Admin.PrepareKeyVersion') + lifecycle('Admin.ActivateKeyVersion');
    const withRules = (rules: string) => policyOf(POLICY.replace('\nlifecycle:', `\nlifecycle:${rules}`));
    const rotate = { key: 'app/new', reason: 'r' };
    fixture.policy = withRules(steps);
    await expect(admin('RotateKey', rotate)).rejects.toMatchObject({
      reason: 'POLICY_DENIED',
      message: expect.stringContaining('Admin.RotateKey') as unknown,
    });
    expect(people.asked).toEqual([]);
    fixture.policy = withRules(steps + lifecycle('Admin.RotateKey'));
    await expect(admin('RotateKey', rotate)).rejects.toMatchObject(required);
    expect(people.asked).toMatchObject([{ allowance: { rule: 'Admin-RotateKey' } }]);
  });

  it('fails CreateKey with BUSY while approvals are unavailable', async () => {
    services = { ...services, approvals: undefined };
    await expect(admin('CreateKey', KEY)).rejects.toMatchObject({ reason: 'BUSY' });
    expect(fixture.catalog.all()).toEqual([]);
  });

  it('creates a key without approval if no policy rule for key management covers its name', async () => {
    await admin('CreateKey', { ...KEY, key: 'other/new' });
    expect(people.asked).toEqual([]);
    expect(fixture.catalog.versions('other/new')).toHaveLength(1);
  });
});

describe('an approval rule that names only Admin.CreateKey', () => {
  const CREATION_ONLY = POLICY.replace(', Admin.ImportKey', '');
  const rulesFor = (text, method, key) =>
    requiredApprovalRules(policyOf(text), method, key).map(({ rule }) => rule);

  it.each([
    'ImportKey',
    'BindKeyVersion',
    'PrepareKeyVersion',
    'RotateKey',
    'RotateLogKey',
    'StartRotationPlan',
  ])('also applies to %s on the same keys', (method) => {
    expect(rulesFor(CREATION_ONLY, `Admin.${method}`, 'app/a')).toEqual(['production-keys']);
    expect(rulesFor(CREATION_ONLY, `Admin.${method}`, 'other/a')).toEqual([]);
  });

  it.each(['RotateKey', 'PrepareKeyVersion'])(
    'requires approval before an operator can call %s',
    async (method) => {
      fixture.policy = policyOf(CREATION_ONLY);
      await fixture.create('app/a', 'ES256');
      await expect(admin(method, { key: 'app/a', reason: 'ticket 4711' })).rejects.toMatchObject(required);
      expect(fixture.catalog.versions('app/a')).toHaveLength(1);
    },
  );

  it('still governs RotateKey on its keys, even if a tenant has its own approval rule for RotateKey', () => {
    const text = `${CREATION_ONLY.replace('app/**', 'shop/a')}tenants:
  - { id: shop, owners: [spiffe://example.org/owner], workloads: ["spiffe://example.org/shop/**"], approvers: ["spiffe://example.org/people/*"] }
--- # tenant shop
version: 1
approvers:
  - id: shop.ben
    spiffeId: spiffe://example.org/people/ben
    keys: [{ method: jws, publicKey: '{"kty":"OKP","crv":"Ed25519","x":"8cX41WaGXcaVRbp4OU-ue2sWEOvCxRPfvsVB1ZDwVlg"}' }]
groups: { shop.all: [shop.ben] }
lifecycle:
  - { id: shop.own, ${guardingOnlyYaml(['Admin.RotateKey'])}, keys: ["shop/**"], quorum: { approvals: 1, of: shop.all, within: 1d } }
`;
    expect(rulesFor(text, 'Admin.RotateKey', 'shop/a')).toEqual(['production-keys']);
    expect(rulesFor(text, 'Admin.RotateKey', 'shop/b')).toEqual(['shop.own']);
  });
});

it('narrows no object if a lifecycle rule starts to apply during its import', async () => {
  fixture.policy = policyOf(POLICY.replace('app/**', 'other/**'));
  const { administration } = fixture.token;
  const ckaId = '0a'.repeat(16);
  const spec = { type: 'ec', curve: 'P-256' } as const;
  await administration.generate({ ckaId, label: 'old', spec, purpose: 'sign' });
  fixture.token.alter(ckaId, { derive: true });
  const { bind } = administration;
  administration.bind = (...asked) => {
    fixture.policy = policyOf(POLICY);
    return bind(...asked);
  };
  const importing = admin('ImportKey', { ...KEY, token: 'one', ckaId, narrow: true });
  await expect(importing).rejects.toThrow('lifecycle rules changed');
  expect(fixture.token.count('narrow')).toBe(0);
});
