/**
 * Tests credentials on a real instance over plain gRPC, because the SDK would hide a lost credential by attesting
 * again.
 */

import { createPrivateKey, hash } from 'node:crypto';
import { copyFile, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { unaryProof } from '../../../broker/client/proof/make-proof.ts';
import { codec } from '../../../broker/proto/codec.ts';
import { attestSigningInput, signWithKey } from '../../../broker/proto/key-signature.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { attestationOf, FakeIssuer } from '../../fakes/identity/issuers.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { fingerprint, rawCall, rawClient } from '../../fakes/instance/instance-clients.ts';
import { editYaml, putFile } from '../../fakes/instance-config.ts';
import { createTestPki } from '../../fakes/pki.ts';

const gitlab = new FakeIssuer('gitlab');
const jwt = gitlab.mint({ environment: 'api', exp: Math.floor(Date.now() / 1000) + 3000 });
const digest = hash('sha256', jwt.slice(0, jwt.lastIndexOf('.')));
let instance: RunningInstance;
let credential: string;

beforeAll(async () => {
  const pki = await createTestPki({ trustDomain: 'example.org' });
  instance = await startInstance({
    prepare: async (directory) => {
      const issuers = [gitlab.settings({ spiffe_id: 'spiffe://example.org/ns/payments/sa/{environment}' })];
      const attestation = { ...attestationOf(directory, [gitlab]), issuers };
      await editYaml({ directory }, (yaml) => yaml.set('attestation', yaml.createNode(attestation)));
      await copyFile(join(directory, 'state/state.db'), join(directory, 'yesterday.db'));
      for (const name of ['job', 'thief']) {
        const { certificatePem, keyPem } = await pki.issue({
          selfSigned: true,
          uris: [],
          dnsNames: [name],
          subject: `CN=${name}`,
        });
        await putFile({ directory }, `pki/${name}.crt`, certificatePem);
        await putFile({ directory }, `pki/${name}.key`, keyPem);
      }
    },
  });
});

afterAll(() => instance?.stop());

/** Connects with `pki/NAME.crt`. `reason` is empty for a successful call. */
function connection(svid: string) {
  const client = rawClient(instance, 'payments', 'target', { svid });
  return {
    call: async (service: string, name: string, request: object, headers = {}) => {
      const payload = codec<object, object>(`lastmile.v1.${name}Request`).encode(request);
      const { ok, reason, details, metadata } = await rawCall(
        client,
        `/lastmile.v1.${service}/${name}`,
        payload,
        30_000,
        headers,
      );
      const { decode } = codec<object, { challenge: Buffer; credential: string }>(
        `lastmile.v1.${name}Response`,
      );
      return { ...decode(ok ?? Buffer.of()), reason: reason || details, metadata };
    },
    [Symbol.dispose]: () => client.close(),
  };
}

const keyOf = async (name: string) =>
  createPrivateKey(await readFile(join(instance.directory, `pki/${name}.key`)));

async function attest(
  name: string,
  evidence = [{ kind: 'oidc', content: Buffer.from(jwt) }],
  bindToKey = false,
) {
  using own = connection(name);
  const first = await own.call('Attestation', 'GetChallenge', {});
  if (first.reason !== '') return first;
  const request = { challenge: first.challenge, evidence, bindToKey };
  const keySignature = signWithKey(await keyOf(name), attestSigningInput(request));
  return await own.call('Attestation', 'Attest', { ...request, keySignature });
}

async function sign(name: string): Promise<string> {
  using own = connection(name);
  const request = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a release') };
  return (await own.call('KeyUse', 'Sign', request, { 'lastmile-credential': credential })).reason;
}

async function lastmile(line: string): Promise<string> {
  const { code, out, err } = await typeIn(instance.directory, [
    ...line.split(' '),
    '--instance',
    instance.directory,
  ]);
  expect(code, `${line}: ${err}`).toBe(0);
  return out;
}

it("a CI job's OIDC token and credential work with its own client key, but are rejected and reported with another client key", async () => {
  const got = await attest('job');
  credential = got.credential;
  expect([got.reason, await sign('job')]).toEqual(['', '']);
  expect([(await attest('thief')).reason, await sign('thief')]).toEqual([
    'EVIDENCE_REPLAYED',
    'CREDENTIAL_WRONG_HOLDER',
  ]);
  await instance.says(new RegExp(`${digest}.*EVIDENCE_REPLAYED`));
  expect(await lastmile('status')).toMatch(/EVIDENCE_REPLAYED, 1 since.*CREDENTIAL_WRONG_HOLDER, 1 since/s);
  expect(await lastmile('audit list --workload unauthenticated')).toContain('EVIDENCE_REPLAYED');
});

it("finds key uses and stored evidence by the OIDC token's digest, and keeps the email claim out of audit entries", async () => {
  const entries = await lastmile(`audit list --credential ${digest} --json`);
  expect(entries).toContain('payments/jwt');
  expect(entries).not.toContain('tanuki@example.org');
  expect(await lastmile(`audit evidence ${digest} --out kept`)).toContain(
    '"user_email": "tanuki@example.org"',
  );
  expect(hash('sha256', await readFile(join(instance.directory, 'kept')))).toBe(digest);
  expect((await attest('payments', [])).reason).toBe('');
  expect(await lastmile(`audit evidence ${fingerprint(instance, 'payments')}`)).toContain(
    'BEGIN CERTIFICATE',
  );
});

it('accepts a `bind_to_key` credential on another connection only with a fresh proof of possession of its key', async () => {
  const { credential } = await attest('job', undefined, true);
  using other = connection('thief');
  const request = { key: 'payments/jwt', algorithm: 'ES256', message: Buffer.from('a release') };
  const htu = 'spiffe://example.org/lastmile/broker/lastmile.v1.KeyUse/Sign';
  const bytes = codec<object, object>('lastmile.v1.SignRequest').encode(request);
  const by = async (name: string, nonce?: string) => ({
    'lastmile-proof': unaryProof({ key: await keyOf(name), htu, credential, nonce, now: Date.now() }, bytes),
  });
  const send = (proof: object) =>
    other.call('KeyUse', 'Sign', request, { 'lastmile-credential': credential, ...proof });
  const { nonce } = (await send(await by('job'))).metadata;
  const good = await by('job', nonce);
  const reasons = [];
  for (const proof of [{}, await by('thief', nonce), good, good]) reasons.push((await send(proof)).reason);
  expect(reasons).toEqual(['PROOF_MISSING', 'PROOF_INVALID', '', 'PROOF_REPLAYED']);
});

it('freezing the issuer blocks the credential', async () => {
  await lastmile('freeze issuer gitlab --reason INC-1');
  expect(await sign('job')).toBe('CREDENTIAL_FROZEN');
  await lastmile('unfreeze issuer gitlab --reason over');
});

it('a workload can still sign with its existing credential after a live upgrade of the broker', async () => {
  await lastmile('upgrade --reason test');
  expect(await sign('job')).toBe('');
});

it('the upgraded broker still reports the credentials that a thief presented before', async () => {
  const { alarms } = JSON.parse(await lastmile('status --json'));
  expect(alarms.filter(({ id }) => id === 'credential-wrong-holder')).toMatchObject([
    { summary: expect.stringMatching(/^in an earlier run.*EVIDENCE_REPLAYED/) },
    { summary: expect.stringContaining('CREDENTIAL_WRONG_HOLDER') },
  ]);
});

it('an OIDC token stays bound to the client key that first presented it after an older state database is restored', async () => {
  await instance.end();
  await rm(join(instance.directory, 'state/state.db-wal'), { force: true });
  await copyFile(join(instance.directory, 'yesterday.db'), join(instance.directory, 'state/state.db'));
  instance = await instance.serveAgain();
  expect([await sign('job'), (await attest('thief')).reason, (await attest('job')).reason]).toEqual([
    'CREDENTIAL_INVALID',
    'EVIDENCE_REPLAYED',
    '',
  ]);
  expect(await lastmile('status')).toContain('the key of a bearer token');
  await lastmile(`audit verify ${pinOf(await lastmile('audit verifier-key'))}`);
});

it('a reload of `attestation.self_signed` disables and re-enables clients with self-signed certificates', async () => {
  for (const isOn of [false, true]) {
    await editYaml(instance, (yaml) => yaml.setIn(['attestation', 'self_signed'], isOn));
    await lastmile('config reload');
    // When disabled, the TLS handshake fails, so the broker returns no reason code.
    expect((await attest('job')).reason).toMatch(isOn ? /^$/ : /[a-z]/);
  }
});
