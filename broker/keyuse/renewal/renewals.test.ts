/** Tests a renewal against changes during its waits, and against failing tokens. */

import { createPublicKey, generateKeyPairSync, sign, X509Certificate } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { RENEWAL_CA_KEY } from '../../../policy/names/key-name.ts';
import { keyDigest, newKeyPem, renewalRequest } from '../../../test/fakes/certificates/renewal-request.ts';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { KeyLifecycle } from '../../keys/lifecycle/key-lifecycle.ts';
import { renewalSigningInput } from '../../proto/key-signature.ts';
import { signed } from '../certificates/issuance/der.ts';
import { subjectKey } from '../certificates/issuance/subject-key.ts';
import { encodeRenewal, renewalAnchors } from './renewal-ca.ts';
import { Renewals } from './renewals.ts';

const keyPem = newKeyPem();
const spki = createPublicKey(keyPem).export({ type: 'spki', format: 'der' });
const plan = { spiffeId: API, key: subjectKey(spki), notBefore: 0, notAfter: 1000 };
const certificate = signed(encodeRenewal(spki, plan), 'ES256', Buffer.alloc(64, 1));
const request = renewalRequest(
  { certificatePem: String(new X509Certificate(certificate)), keyPem },
  newKeyPem(),
);

let fixture: KeyUseFixture;
let caller: ReturnType<typeof callerOf>;
let call: ReturnType<typeof callFor>;
let workloads: string[];
const bind = vi.fn();
const hasAccess = vi.fn();
const stopsAtAddress = vi.fn();
const onCopy = vi.fn();
let history: Map<string, object>;
beforeEach(async () => {
  fixture = new KeyUseFixture(['a', 'b', 'c']);
  await fixture.create(RENEWAL_CA_KEY, 'ES256');
  caller = { ...callerOf(), certificate };
  call = callFor();
  workloads = [API];
  bind.mockReset().mockReturnValue([]);
  hasAccess.mockReturnValue(true);
  stopsAtAddress.mockReset().mockReturnValue(false);
  onCopy.mockReset();
  history = new Map();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

function renew(asked = request) {
  return newRenewals().renew(caller, asked, call);
}

function newRenewals() {
  const { keyUse, freezes, catalog, log } = fixture;
  return new Renewals({
    settings: () => ({ workloads, lifetimeMs: 60_000 }),
    lines: { bootstrapRoots: () => [], isRootTrusted: () => true, onCopy },
    successors: { historyOf: () => history, bind },
    callerValidator: keyUse.callerValidator,
    signing: keyUse.ownSigning,
    audit: log,
    tls: { chain: [] },
    hasRole: () => false,
    generation: () => 7,
    now: Date.now,
    hasAccess,
    stopsAtAddress,
    freezes,
    catalog,
  });
}

const signatures = () => fixture.tokens.reduce((sum, token) => sum + token.count('sign'), 0);
const freeze = (frozen) =>
  vi.spyOn(fixture.freezes, 'isFrozen').mockImplementation((kind) => kind === frozen);
const changeState = (action, version = 1) =>
  new KeyLifecycle(fixture.catalog, fixture.keys).change(action, RENEWAL_CA_KEY, version);

it('refuses an ML-DSA key, which could not authenticate', async () => {
  const publicKey = generateKeyPairSync('ml-dsa-65').publicKey.export({ type: 'spki', format: 'der' });
  const input = Buffer.from(renewalSigningInput(certificate, publicKey));
  const oldKeySignature = sign('sha256', input, { key: keyPem, dsaEncoding: 'ieee-p1363' });
  expect(await failureOf(renew({ ...request, publicKey, oldKeySignature }))).toMatchObject({
    reason: 'REQUEST_INVALID',
    message: expect.stringContaining('public key is ML-DSA-65'),
  });
  expect(signatures()).toBe(0);
});

describe('from an address where no rule lets the workload work', () => {
  beforeEach(() => {
    caller = { ...caller, peer: '[2001:db8::7]:4000' };
    stopsAtAddress.mockImplementation(({ peer }) => peer === caller.peer);
  });

  it("signs nothing, is reported, and uses none of the owner's tries", async () => {
    const renewals = newRenewals();
    for (let i = 0; i < 11; i++) {
      expect(await failureOf(renewals.renew(caller, request, call))).toMatchObject({
        reason: 'POLICY_DENIED',
      });
    }
    expect([signatures(), bind.mock.calls]).toEqual([0, []]);
    expect(stopsAtAddress).toHaveBeenCalledWith(caller, 'Attestation.RenewCertificate');
    await renewals.renew({ ...caller, peer: '10.0.0.1:1' }, request, call);
  });

  it("is not reported without the key's signature", async () => {
    const unproven = { ...request, oldKeySignature: Buffer.alloc(64, 1) };
    expect(await failureOf(renew(unproven))).toMatchObject({ reason: 'PROOF_INVALID' });
    expect(stopsAtAddress).not.toHaveBeenCalled();
  });

  it('is still detected as a copy', async () => {
    history.set(keyDigest(keyPem), { newKey: 'the key of the owner', at: 0 });
    expect(await failureOf(renew())).toMatchObject({ reason: 'EVIDENCE_REPLAYED' });
    expect(onCopy).toHaveBeenCalledOnce();
  });
});

/** Runs `change` before the next call of a method returns. */
function during(object, method, change): void {
  const original = object[method].bind(object);
  vi.spyOn(object, method).mockImplementationOnce(async (...all) => {
    const result = await original(...all);
    await change();
    return result;
  });
}

describe.each([
  ['the workload is frozen', 'CREDENTIAL_FROZEN', () => freeze('workload')],
  ['its root is distrusted', 'SVID_UNTRUSTED', () => Object.assign(caller, { isDistrusted: true })],
  ['it opts out', 'POLICY_DENIED', () => workloads.pop()],
  ['it loses its access', 'POLICY_DENIED', () => hasAccess.mockReturnValue(false)],
  ['its rules lose its network', 'POLICY_DENIED', () => stopsAtAddress.mockReturnValue(true)],
  ['it cancels', 'CANCELLED', () => call.cancel()],
  ['its deadline passes', 'DEADLINE_EXCEEDED', () => Object.assign(call, { deadline: 0 })],
  ['the CA is frozen', 'CONFLICT', () => freeze('key')],
  ['the CA is suspended', 'CONFLICT', () => changeState('suspend')],
  ['the replica goes stale', 'STATE_UNAVAILABLE', () => Object.assign(fixture, { viewAgeMs: 7_200_000 })],
  ['the clock is corrected', 'BUSY', () => Object.assign(fixture.brokerClock, { isMisdated: () => true })],
])('if %s', (_, reason, change) => {
  it('in the queue, nothing is signed', async () => {
    during(fixture.pool, 'choose', change);
    expect(await failureOf(renew())).toMatchObject({ reason });
    expect(signatures()).toBe(0);
  });

  it('after the signature, nothing is superseded', async () => {
    during(fixture.log, 'append', change);
    expect(await failureOf(renew())).toMatchObject({ reason });
    expect(bind).not.toHaveBeenCalled();
  });

  it('during the binding, the certificate is audited but withheld', async () => {
    bind.mockImplementation(async () => {
      await change();
      return [];
    });
    expect(await failureOf(renew())).toMatchObject({ reason });
    expect(fixture.log.of('attestation')).toHaveLength(1);
  });
});

it("audits a retry's row beside the binding, so that a recovery restores both", async () => {
  const rows = [{ digest: 'binding' }, { digest: 'retry' }];
  bind.mockReturnValue(rows);
  await renew();
  expect(fixture.log.of('attestation')).toMatchObject([{ detail: { bound: rows } }]);
});

it('signs nothing while a mandatory sink is behind', async () => {
  fixture.sinks.isStoppingKeyUse = true;
  expect(await failureOf(renew())).toMatchObject({ reason: 'AUDIT_UNAVAILABLE' });
  expect(signatures()).toBe(0);
});

it('asks for a retry if a rotation replaces the CA in the queue', async () => {
  vi.spyOn(fixture.catalog, 'isNextAwaited').mockReturnValue(true);
  during(fixture.pool, 'choose', () => changeState('deactivate'));
  expect(await failureOf(renew())).toMatchObject({ reason: 'BUSY' });
  expect(await failureOf(renew())).toMatchObject({ reason: 'BUSY' });
});

it('completes if the CA is deactivated, or a sink falls behind, after the signature', async () => {
  during(fixture.log, 'append', () => {
    fixture.sinks.isStoppingKeyUse = true;
    return changeState('deactivate');
  });
  expect(await renew()).toHaveProperty('certificate');
});

it("waits in the workload's turn, and until its deadline", async () => {
  const choose = vi.spyOn(fixture.pool, 'choose');
  await renew();
  expect(choose.mock.calls.map(([subject, , { deadline }]) => [subject, deadline])).toEqual([
    [API, call.deadline],
  ]);
});

describe('if a token fails', () => {
  function failFirst(times: number): void {
    const fault = { reason: 'SESSION_LOST', performed: 'unknown' };
    for (const token of fixture.tokens) token.fault = () => (signatures() <= times ? fault : undefined);
  }

  it('fails over to another token, with the usual two entries', async () => {
    failFirst(1);
    const renewed = new X509Certificate((await renew()).certificate);
    const { roots } = renewalAnchors(fixture.catalog);
    expect(renewed.verify(roots[0].publicKey)).toBe(true);
    expect(fixture.log.entries).toMatchObject([
      {
        operation: 'sign-renewal',
        subject: 'lastmile',
        input: { kind: 'message' },
        detail: { workload: API },
      },
      { operation: 'Attestation.RenewCertificate', subject: API },
    ]);
    expect(new Set(fixture.log.uses[0].attempts.map(({ token }) => token)).size).toBe(2);
  });

  it('stops after two attempts, with one entry', async () => {
    failFirst(6);
    expect(await failureOf(renew())).toMatchObject({ reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
    expect([signatures(), fixture.log.uses.length]).toEqual([2, 1]);
  });

  it('does not fail over for a workload that was frozen meanwhile', async () => {
    failFirst(1);
    during(fixture.pool.marks, 'diagnose', () => freeze('workload'));
    expect(await failureOf(renew())).toMatchObject({ reason: 'CREDENTIAL_FROZEN', performed: 'unknown' });
    expect(signatures()).toBe(1);
  });
});
