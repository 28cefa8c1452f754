// @module-tag heavy

import { createPublicKey, hash, randomBytes } from 'node:crypto';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { AttestingFixture, type Party } from '../../../test/fakes/identity/attesting-fixture.ts';
import { createIntel, createNitro, nitroPcrs } from '../../../test/fakes/identity/enclaves.ts';
import { configWith, openIssuers } from '../../../test/fakes/identity/issuers-fixture.ts';
import { API } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { evidenceBinding } from '../../proto/hardware-evidence.ts';
import { attestSigningInput, keyThumbprint, signWithKey } from '../../proto/key-signature.ts';
import { HardwareAppraiser } from '../verifier/parent/hardware-appraiser.ts';

const [nitro, foreign, sgx] = await Promise.all([createNitro(), createNitro(), createIntel('sgx')]);
const directory = mkdtempSync(join(tmpdir(), 'hardware-'));
const put = (name, text) => writeFileSync(join(directory, name), text, { mode: 0o600 });
const PCR0 = '01'.repeat(48);
const IMAGE = `spiffe://example.org/image/${PCR0}`;
const NITRO = {
  name: 'enclaves',
  type: 'nitro',
  roots: join(directory, 'nitro.pem'),
  pcrs: [0, 1],
  require: { pcr0: [PCR0] },
  spiffe_id: 'spiffe://example.org/image/{pcr0}',
};
const SGX = {
  name: 'sgx',
  type: 'sgx',
  roots: join(directory, 'sgx.pem'),
  collateral: [join(directory, 'c.json')],
};

let sources: Awaited<ReturnType<typeof openIssuers>>;
let broker: AttestingFixture;
let job: Party;

async function configure(...hardware) {
  await (await sources.reloader.prepare(configWith({}, { hardware }))).commit();
}

/** `make` receives the binding and returns the evidence. */
async function attest(party, make, { others = [], challenge = undefined, kind = 'nitro' } = {}) {
  challenge ??= (await broker.call(party, 'GetChallenge')).challenge;
  const content = make(evidenceBinding(challenge, keyThumbprint(createPublicKey(party.key))), challenge);
  const request = { challenge, evidence: [{ kind, content }, ...others], bindToKey: false };
  const keySignature = signWithKey(party.key, attestSigningInput(request));
  return { ...(await broker.call(party, 'Attest', { ...request, keySignature })), challenge, content };
}
const genuine = (binding) => nitro.document(binding);
const shown = async (party, { credential }) =>
  (await broker.call(party, 'GetIdentity', {}, { credential })).reason;

beforeAll(async () => {
  sources = await openIssuers();
});
beforeEach(async () => {
  put('nitro.pem', nitro.rootPem);
  put('sgx.pem', sgx.rootPem);
  put('c.json', JSON.stringify(await sgx.collateral()));
  await configure(NITRO, SGX);
  await sources.reloader.poll();
  broker = new AttestingFixture(['one']);
  broker.hardware = sources.reloader.hardware;
  job = await broker.start().connect();
});
afterEach(() => broker.close());
afterAll(async () => {
  await sources[Symbol.asyncDispose]();
  rmSync(directory, { recursive: true });
});

test("derives a self-signed client's SPIFFE ID from its Nitro attestation document, without starting the TPM verifier", async () => {
  const { identity, content } = await attest(job, genuine);
  const claims = { pcr0: PCR0, pcr1: '02'.repeat(48) };
  expect(identity).toMatchObject({
    spiffeId: IMAGE,
    evidence: [
      {
        kind: 'nitro',
        strength: 'hardware-signed',
        issuer: 'enclaves',
        bearer: false,
        claims,
        digest: hash('sha256', content),
      },
    ],
  });
  expect(broker.hardware.verifiers.tpm.status).toBeUndefined();
});

test('a workload that presents hardware evidence together with an SVID or a JWT keeps the SPIFFE ID of that SVID or JWT', async () => {
  const withSvid = await attest(await broker.connect({ spiffeId: API }), genuine);
  expect(withSvid.identity).toMatchObject({
    spiffeId: API,
    evidence: [{ kind: 'x509-svid' }, { kind: 'nitro' }],
  });
  const withJwt = await attest(job, genuine, { others: [broker.mint()] });
  expect(withJwt.identity).toMatchObject({ spiffeId: API, evidence: [{ kind: 'oidc' }, { kind: 'nitro' }] });
});

test("rejects hardware evidence as a client's only identity if no SPIFFE ID template is configured for it", async () => {
  expect((await attest(job, sgx.quote, { kind: 'sgx' })).reason).toBe('EVIDENCE_INVALID');
});

test('evidence is valid for one challenge and one key', async () => {
  const first = await attest(job, genuine);
  const thief = await broker.connect();
  const ofJob = (_, challenge) =>
    genuine(evidenceBinding(challenge, keyThumbprint(createPublicKey(job.key))));
  const answers = [
    await attest(job, genuine, { challenge: first.challenge }),
    await attest(job, genuine, { challenge: randomBytes(32) }),
    await attest(job, () => first.content),
    await attest(thief, ofJob),
  ];
  expect(answers.map(({ reason }) => reason)).toEqual([
    'EVIDENCE_CHALLENGE_INVALID',
    'EVIDENCE_CHALLENGE_INVALID',
    'EVIDENCE_WRONG_HOLDER',
    'EVIDENCE_WRONG_HOLDER',
  ]);
  expect(await shown(thief, first)).toBe('CREDENTIAL_WRONG_HOLDER');
});

test('rejects malformed, oversized and untrusted hardware evidence without crashing the verifier process', async () => {
  const second = { others: [{ kind: 'nitro', content: Buffer.of(1) }] };
  for (const [make, reason, options] of [
    [() => Buffer.alloc(0), 'INVALID'],
    [(binding) => genuine(binding).subarray(0, 500), 'INVALID'],
    [() => Buffer.alloc(60_000, 0x81), 'INVALID'],
    [() => Buffer.alloc(65_537), 'INVALID'],
    [genuine, 'INVALID', second],
    [genuine, 'INVALID', { kind: 'sgx' }],
    [genuine, 'UNTRUSTED', { kind: 'tdx' }],
    [(binding) => foreign.document(binding), 'UNTRUSTED'],
  ])
    expect((await attest(job, make, options)).reason).toBe(`EVIDENCE_${reason}`);
  expect((await attest(job, genuine)).reason).toBe('OK');
  expect(broker.hardware.verifiers.enclave.status.restarts).toBe(0);
});

test('checks Nitro evidence against each configured root, and reports the PCR values if they differ from the required ones', async () => {
  put('foreign.pem', foreign.rootPem);
  await configure(
    {
      ...NITRO,
      name: 'first',
      roots: join(directory, 'foreign.pem'),
      spiffe_id: 'spiffe://example.org/first',
    },
    NITRO,
  );
  expect((await attest(job, genuine)).identity.spiffeId).toBe(IMAGE);
  const pcrs = nitroPcrs().set(0, Buffer.alloc(48, 0xee));
  expect(await attest(job, (binding) => nitro.document(binding, { pcrs }))).toMatchObject({
    reason: 'EVIDENCE_UNTRUSTED',
    metadata: { issuer: 'enclaves', pcr0: 'ee'.repeat(48) },
  });
});

test('rejects evidence whose SPIFFE ID would derive from an all-zero PCR, but accepts it from a client with an SVID', async () => {
  await configure({ ...NITRO, pcrs: [0, 8], require: {}, spiffe_id: 'spiffe://example.org/signer/{pcr8}' });
  const unsigned = (binding) => nitro.document(binding, { pcrs: nitroPcrs().set(8, Buffer.alloc(48)) });
  expect((await attest(job, unsigned)).reason).toBe('EVIDENCE_UNTRUSTED');
  expect((await attest(job, genuine)).reason).toBe('OK');
  expect((await attest(await broker.connect({ spiffeId: API }), unsigned)).reason).toBe('OK');
});

test('revokes credentials issued for enclave evidence when the roots or settings for that evidence change or are removed', async () => {
  const credential = await attest(job, genuine);
  for (const change of [
    () => configure({ ...NITRO, pcrs: [0] }),
    () => configure(SGX),
    () => put('nitro.pem', foreign.rootPem) ?? sources.reloader.poll(),
  ]) {
    await configure(NITRO, SGX);
    expect(await shown(job, credential)).toBe('OK');
    await change();
    expect(await shown(job, credential)).toBe('CREDENTIAL_REVOKED');
  }
});

test('updated Intel collateral applies to new attestations and does not revoke existing credentials', async () => {
  const party = await broker.connect({ spiffeId: API });
  const credential = await attest(party, sgx.quote, { kind: 'sgx' });
  put('c.json', JSON.stringify(await sgx.collateral({ status: 'OutOfDate' })));
  await sources.reloader.poll();
  expect(await shown(party, credential)).toBe('OK');
  expect((await attest(party, sgx.quote, { kind: 'sgx' })).reason).toBe('EVIDENCE_UNTRUSTED');
});

test('keeps the loaded attestation roots if their PEM file becomes invalid, but rejects new configuration that uses the file', async () => {
  put('nitro.pem', '');
  await sources.reloader.poll();
  expect(warningsOf(sources.reloader.alarms())).toEqual([
    expect.stringMatching(/enclaves.*previous files.*no PEM/),
  ]);
  expect((await attest(job, genuine)).reason).toBe('OK');
  await expect(configure({ ...NITRO, name: 'new' })).rejects.toThrow(/hardware\[new\]: .*no PEM/);
});

describe('with a scripted verifier', () => {
  async function scripted(response) {
    const asked = [];
    const verifier = {
      trust: async () => undefined,
      ask: async (request) => asked.push(request) && response,
    };
    const appraiser = new HardwareAppraiser({ tpm: verifier, enclave: verifier });
    await appraiser.trust(
      [[7], [0, 7]].map((pcrs) => ({ name: `t${pcrs.length}`, type: 'tpm', require: {}, pcrs })),
    );
    broker.hardware = appraiser;
    broker.start();
    return asked;
  }

  test('GetChallenge generates a new secret for each TPM challenge, and returns BUSY if too many challenges are unanswered', async () => {
    const asked = await scripted({ credentialBlob: 'AQ==', encryptedSecret: 'Ag==' });
    const step = (tpmKeys = Buffer.from('{}')) => broker.call(job, 'GetChallenge', { tpmKeys });
    expect((await step(Buffer.alloc(16_385))).reason).toBe('EVIDENCE_INVALID');
    for (let count = 1; count < 128; count++) expect((await step()).tpmPcrs).toEqual([0, 7]);
    expect((await step()).reason).toBe('BUSY');
    expect(new Set(asked.map(({ seed }) => seed)).size).toBe(127);
    expect(asked).toHaveLength(127);
  });

  test("editing the list of trusted TPM endorsement keys revokes a machine's credential only if its key is removed", async () => {
    await scripted({ sub: 'a', claims: { ek: 'a' } });
    const source = { name: 't', type: 'tpm', require: {}, pcrs: [], spiffeId: 'spiffe://example.org/fleet' };
    const list = (...eks) => broker.hardware.trust([{ ...source, eks }]);
    await list('a', 'b');
    const credential = await attest(job, genuine, { kind: 'tpm' });
    await list('c', 'a');
    expect(await shown(job, credential)).toBe('OK');
    await list();
    expect(await shown(job, credential)).toBe('CREDENTIAL_REVOKED');
    expect((await attest(job, genuine, { kind: 'tpm' })).reason).toBe('EVIDENCE_UNTRUSTED');
  });

  test('fails a TPM attestation with INTERNAL if the verifier process returns a claim that TPM evidence cannot have', async () => {
    await scripted({ sub: 'x', claims: { ek: 'x', repository: 'x' } });
    const party = await broker.connect({ spiffeId: API });
    expect((await attest(party, genuine, { kind: 'tpm' })).reason).toBe('INTERNAL');
  });
});
