import { createPublicKey } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { appraised } from '../../test/fakes/identity/attested.ts';
import { AttestingFixture, type Party } from '../../test/fakes/identity/attesting-fixture.ts';
import { API, callerOf, callFor, OTHER, policyOf } from '../../test/fakes/key-use/key-use-fixture.ts';
import { ALICE, OPERATORS_POLICY } from '../../test/fakes/key-use/operator-services.ts';
import { createTestPki } from '../../test/fakes/pki.ts';
import { cutOffSubject, cutOffsIn } from '../state/cut-offs.ts';
import { CallerValidator } from './caller-validator.ts';
import { credentialKeyOf } from './credential-key.ts';
import { checkCutOffs } from './cut-off-check.ts';
import { trustBundleFromPem } from './x509/trust-bundle.ts';
import { verifyX509Svid } from './x509/x509-svid.ts';

const AT = Math.floor(Date.now() / 1000) * 1000 - 600_000;
const TIME = new Date(AT).toISOString();
const LATER = AT + 1000;
const KEY = 'a'.repeat(64);
let broker: AttestingFixture;
let operator: Party;

beforeEach(async () => {
  broker = new AttestingFixture(['one']).start();
  broker.policy = policyOf(`${OPERATORS_POLICY}rules:
  - { id: app, workloads: ["${API}", "${OTHER}"], keys: [app/k], operations: [sign] }`);
  await broker.create('app/k', 'ES256');
  operator = await broker.connect({ spiffeId: ALICE });
});
afterEach(() => broker.close());

const sign = async (party: Party, shown = {}) =>
  (await broker.call(party, 'Sign', { key: 'app/k', algorithm: 'ES256', message: Buffer.from('pay') }, shown))
    .reason;
const change = async (method: string, subject = `${API}@${TIME}`, more = {}) =>
  (await broker.call(operator, method, { kind: 'cut-off', subject, reason: 'INC-1', ...more })).reason;
const dated = (at: number, spiffeId = API) => broker.connect({ spiffeId, notBefore: new Date(at) });
const token = (issuedAt: number, spiffeId = API) =>
  broker.mint(spiffeId, {
    evidence: appraised({ kind: 'oidc', issuedAt, digest: `${spiffeId}${issuedAt}` }),
  });

it('refuses the certificates of one workload up to its time, on open connections, until it is lifted', async () => {
  const all = [await dated(AT - 1000), await dated(AT), await dated(LATER), await dated(AT, OTHER)];
  const signAll = () => Promise.all(all.map((one) => sign(one)));
  expect(await change('Freeze')).toBe('OK');
  expect(await signAll()).toEqual(['CREDENTIAL_FROZEN', 'CREDENTIAL_FROZEN', 'OK', 'OK']);
  expect(await change('Unfreeze')).toBe('OK');
  expect(await signAll()).toEqual(['OK', 'OK', 'OK', 'OK']);
});

it('admits the certificates of a key, but no old JWT with it, and only if every cut-off does', async () => {
  const owner = await dated(AT);
  await change('Freeze', `${API}@${TIME}+${credentialKeyOf(createPublicKey(owner.key))}`);
  expect(await sign(owner)).toBe('OK');
  expect(await sign(owner, await broker.attest(owner, [token(LATER)]))).toBe('OK');
  expect((await broker.attest(owner, [token(AT)])).reason).toBe('CREDENTIAL_FROZEN');
  await change('Freeze');
  expect(await sign(owner)).toBe('CREDENTIAL_FROZEN');
});

it.each([
  [0, 'CREDENTIAL_FROZEN'],
  [AT, 'CREDENTIAL_FROZEN'],
  [LATER, 'OK'],
])('answers a JWT issued at %d with %s, as evidence and as a subject', async (issuedAt, reason) => {
  await change('Freeze');
  expect((await broker.attest(await broker.connect(), [token(issuedAt)])).reason).toBe(reason);
  const subjectToken = broker.mint(API, { evidence: appraised({ kind: 'oidc', issuedAt }) });
  expect((await broker.attest(await dated(AT, OTHER), [], { subjectToken })).reason).toBe(reason);
});

it('dates a certificate by its leaf, whatever authority comes with it', async () => {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  const issuer = await pki.intermediate({ notBefore: new Date(LATER) });
  const { chain } = await issuer.issue({ spiffeId: API, notBefore: new Date(AT) });
  const identity = verifyX509Svid(chain, trustBundleFromPem('example.org', pki.rootPem), Date.now());
  await change('Freeze');
  expect(checkCutOffs(broker.freezes, identity)?.message).toContain(`not dated after ${TIME}`);
});

it('lets no administrator lift a freeze with a certificate that is cut off', async () => {
  const { freezes, log: audit } = broker;
  const validator = new CallerValidator({ freezes, clock: Date, audit, administrators: () => [API] });
  const lift = async (at: number) =>
    validator.identify((await dated(at)).connected, callFor(), 'Admin.Unfreeze');
  await change('Freeze', API, { kind: 'workload' });
  await change('Freeze');
  await expect(lift(AT)).rejects.toMatchObject({ reason: 'CREDENTIAL_FROZEN' });
  await expect(lift(LATER)).resolves.toBeUndefined();
});

describe('a removal', () => {
  const removal = (at: number) =>
    cutOffSubject({ workload: API, time: new Date(at).toISOString(), admitted: [], isRemoval: true });

  it('cannot be lifted, unless a wrong clock has put it in the future', async () => {
    const subject = removal(Date.now());
    expect(await change('Freeze', subject)).toBe('OK');
    expect(await change('Unfreeze', subject)).toBe('REQUEST_INVALID');
    expect(await sign(await dated(AT))).toBe('CREDENTIAL_FROZEN');
    const ahead = removal(Date.now() + 3_600_000);
    await broker.freezes.put({ kind: 'cut-off', subject: ahead, reason: 'r', by: ALICE, since: TIME });
    expect(await change('Unfreeze', ahead)).toBe('OK');
  });

  it('is refused if a slow clock has dated it', async () => {
    expect(await change('Freeze', removal(AT))).toBe('REQUEST_INVALID');
  });

  const freezes = { cutOffsOf: (id: string) => cutOffsIn([{ kind: 'cut-off', subject: removal(AT) }], id) };
  const jwt = appraised({ kind: 'oidc', issuedAt: AT });
  const svid = appraised({ kind: 'x509-svid', issuedAt: AT });
  const attested = (...evidence: object[]) => ({ type: 'issued', notBefore: LATER, attested: { evidence } });
  const requestedBy = (requester: object) => ({
    lineage: { origin: [{ id: API, evidence: [], ...requester }] },
  });

  it.each([
    ['a bootstrap certificate', API, { authorityKeys: ['ours'] }, true],
    ['a later one', API, { authorityKeys: ['ours'], leafNotBefore: LATER }, false],
    ["another issuer's certificate", API, { authorityKeys: ['spire'] }, false],
    ['one that the broker signed', API, { lineage: { origin: [] } }, true],
    ['a later renewal', API, { ...requestedBy({ line: { issuedAt: AT } }), leafNotBefore: LATER }, true],
    ['a credential for its certificate', API, { ...attested(svid), authorityKeys: ['ours'] }, true],
    ["a credential for another issuer's", API, { ...attested(svid), authorityKeys: ['spire'] }, false],
    ['a credential for an old JWT', API, { ...attested(jwt), authorityKeys: ['ours'] }, false],
    ['a certificate that it requested', OTHER, requestedBy({}), true],
    ['one that it requested with a JWT', OTHER, requestedBy({ evidence: [jwt] }), false],
  ])('judges %s', (_what, id, credential, isRefused) => {
    const { identity } = callerOf(id);
    const caller = { ...identity, credential: { ...identity.credential, leafNotBefore: AT, ...credential } };
    const failure = checkCutOffs(freezes, caller, { isRootTrusted: (key) => key === 'ours' });
    expect(failure?.message.includes('was removed') ?? false).toBe(isRefused);
  });
});

describe('derived credentials', () => {
  const freezes = {
    cutOffsOf: (workload: string) => (workload === API ? [{ workload, time: TIME, admitted: [KEY] }] : []),
  };
  const jwt = (issuedAt: number) => appraised({ kind: 'jwt-svid', issuedAt });
  const issued = (notBefore: number, ...evidence: object[]) => ({
    type: 'issued',
    notBefore,
    attested: { evidence },
  });
  const from = (leafNotBefore: number, requester: object) => ({
    leafNotBefore,
    lineage: { origin: [{ id: API, evidence: [], ...requester }] },
  });

  it.each([
    ['an earlier attested credential', API, issued(AT, appraised({ kind: 'tpm', issuedAt: AT })), true],
    [
      'a later one with an old certificate',
      API,
      issued(LATER, appraised({ kind: 'x509-svid', issuedAt: AT })),
      true,
    ],
    [
      'a later one with an old statement',
      API,
      issued(LATER, appraised({ kind: 'statement', issuedAt: 0 })),
      false,
    ],
    ['a certificate that it requested earlier', OTHER, from(AT, {}), true],
    ['one that it requested later', OTHER, from(LATER, { evidence: [jwt(LATER)] }), false],
    ['one that it requested with an old JWT', OTHER, from(LATER, { evidence: [jwt(AT)] }), true],
    ['a backdated one from an admitted key', OTHER, from(AT, { key: KEY }), false],
    ['one requested for it', OTHER, from(LATER, { id: OTHER, onBehalfOf: API, evidence: [jwt(AT)] }), true],
    [
      "one with another subject's old JWT",
      OTHER,
      from(LATER, { onBehalfOf: OTHER, evidence: [jwt(AT)] }),
      false,
    ],
    ['a dry run', API, { sha256: '' }, false],
  ])('%s', (_what, id, credential, isRefused) => {
    const { identity } = callerOf(id);
    const caller = { ...identity, credential: { ...identity.credential, ...credential } };
    expect(checkCutOffs(freezes, caller) !== undefined).toBe(isRefused);
  });
});

it.each([
  API,
  `${API}@2026-02-30T00:00:00.000Z`,
  `${API}@${new Date(Date.now() + 86_400_000).toISOString()}`,
  `spiffe://other.example/api@${TIME}`,
  `${API}@${TIME}+${KEY}+${KEY}`,
  [`${API}@${TIME}`, ...Array.from({ length: 17 }, (_, i) => String(i).padStart(64, '0'))].join('+'),
])('stores no malformed cut-off: %#', async (subject) => {
  expect(await change('Freeze', subject)).toBe('REQUEST_INVALID');
  expect(broker.freezes.list()).toEqual([]);
});

it('keeps a freeze that was repeated after the one that the caller read', async () => {
  await change('Freeze', API, { kind: 'workload' });
  expect(await change('Unfreeze', API, { kind: 'workload', since: TIME })).toBe('REQUEST_INVALID');
  expect(broker.freezes.isFrozen('workload', API)).toBe(true);
});

it('tells a frozen key about the cut-off, once its workload is unfrozen', async () => {
  const old = await dated(AT);
  const request = { key: 'app/k', algorithm: 'ES256', message: Buffer.from('pay') };
  const cause = async () => (await broker.call(old, 'Sign', request)).metadata.cause;
  await change('Freeze', credentialKeyOf(createPublicKey(old.key)), { kind: 'credential' });
  expect(await cause()).toBe('credential-frozen');
  await change('Freeze', API, { kind: 'workload' });
  await change('Freeze');
  expect(await cause()).toBe('frozen');
  await change('Unfreeze', API, { kind: 'workload' });
  expect(await cause()).toBe('cut-off');
});
