// @module-tag starts-first

/**
 * The conformance suite of the client libraries. Each is installed outside the checkout, as its users would install it,
 * and driven against a production cluster of two brokers. See clients/driver.ts. The long round is clients-endurance.test.ts.
 * LASTMILE_TEST_CLIENTS=go,python selects languages, and LASTMILE_JOURNEY_SOURCE=1 skips the broker's packaging.
 * Only the rotation, the tutorial's steps and the last test depend on earlier ones.
 */

import { createHash, verify, X509Certificate } from 'node:crypto';
import { cpSync, statSync } from 'node:fs';
import { createLocalJWKSet, decodeJwt, decodeProtectedHeader, importSPKI, jwtVerify } from 'jose';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { connect as connectSdk } from '../../broker/client/client.ts';
import { codec } from '../../broker/proto/codec.ts';
import { must, ROOT } from '../counterparts/support.ts';
import { aesV3Envelope } from '../fakes/aes-envelope-v3.ts';
import { textForms } from '../fakes/commands/text-forms.ts';
import { SvidIssuer } from '../fakes/identity/svid-files.ts';
import { FakeWorkloadApi } from '../fakes/identity/workload-api.ts';
import { runLastmile, startInstance } from '../fakes/instance/instance.ts';
import { allowPayments } from '../fakes/instance/instance-clients.ts';
import { startTestContainer } from '../fakes/instance/test-container.ts';
import { DEAD_ENDS, type DeadEnd, HangingBalancer } from '../fakes/network/dead-ends.ts';
import { NetworkPath } from '../fakes/network/network-path.ts';
import { certificateOf, targetOf } from './clients/deployment.ts';
import { Client, hex } from './clients/driver.ts';
import {
  clients,
  connect,
  connectApp,
  deployment,
  drivers,
  inEach,
  LANGUAGES,
  message,
  opened,
  pod,
  SIGN,
  startClients,
  startDriver,
  writeToken,
} from './clients/set-up.ts';
import { TutorialProject } from './clients/tutorial/project.ts';
import { eventually, spiffeId } from './harness/site.ts';

/** The libraries in deploy/clients. */
const SMALL = LANGUAGES.filter((language) => language !== 'typescript');

const SECRET = 'card 4111111111111111';
const BOUND = { key: 'shared/data', associatedData: hex('row 7'), encryptionContext: { tenant: 'äcme' } };

async function verifiesLocally(client: Client, { signature, version }, content = message): Promise<boolean> {
  const { pem } = await client.call('getPublicKey', { key: 'shared/sign', version });
  return verify(
    'sha256',
    Buffer.from(content, 'hex'),
    { key: pem, dsaEncoding: 'ieee-p1363' },
    Buffer.from(signature, 'hex'),
  );
}

beforeAll(startClients);
afterAll(() => opened.disposeAsync());

describe('operations', () => {
  it.each(LANGUAGES)('%s signs messages and digests, raw or in DER, and verifies them', async (language) => {
    const client = clients[language];
    const signed = await client.call('sign', SIGN);
    expect(await verifiesLocally(client, signed)).toBe(true);
    const { signature } = signed;
    expect(await client.call('verify', { ...SIGN, signature })).toMatchObject({ valid: true, version: 1 });

    const digest = createHash('sha256').update(message, 'hex').digest('hex');
    const der = await client.call('sign', {
      key: SIGN.key,
      digest,
      algorithm: 'ES256',
      version: 1,
      der: true,
    });
    expect(der.signature).toMatch(/^30/);
    expect(await client.call('verify', { ...SIGN, signature: der.signature, der: true })).toMatchObject({
      valid: true,
    });
    expect(await verifiesLocally(client, await client.call('sign', { ...SIGN, message: '' }), '')).toBe(true);
  });

  it.each(LANGUAGES)('%s gives each of many concurrent calls its own result or error', async (language) => {
    const requests = Array.from({ length: 300 }, (_, n) => ({
      key: n % 50 === 7 ? 'forbidden' : SIGN.key,
      message: hex(`line ${n}`),
    }));
    const responses = await Promise.all(
      requests.map((request) => clients[language].attempt('sign', request)),
    );
    const { pem } = await clients[language].call('getPublicKey', { key: SIGN.key });
    const outcomes = responses.map(({ result, error }, n) =>
      error === undefined
        ? verify(
            'sha256',
            Buffer.from(`line ${n}`),
            { key: pem, dsaEncoding: 'ieee-p1363' },
            Buffer.from(result.signature, 'hex'),
          )
        : `${error.reason} ${error.performed}`,
    );
    expect(outcomes).toEqual(requests.map(({ key }) => key === SIGN.key || 'POLICY_DENIED no'));
  });

  it.each(LANGUAGES)('%s signs a JWT, and the audit log has its request context', async (language) => {
    const context = {
      tool: 'shop',
      artefact: 'order 4711',
      reason: 'für den Kunden',
      ticket: `T-${language}`,
    };
    const claims = { sub: 'jörg', aud: ['bank'], seq: 7, scope: { read: true } };
    const { jwt } = await clients[language].call('signJwt', {
      key: 'shared/jwt',
      claims,
      lifetimeSeconds: 600,
      context,
    });
    const { pem } = await clients[language].call('getPublicKey', { key: 'shared/jwt' });
    const { payload } = await jwtVerify(jwt, await importSPKI(pem, 'ES256'));
    expect(payload).toMatchObject({ ...claims, exp: decodeJwt(jwt).iat + 600 });
    const [entry] = await deployment.uses(`--key shared/jwt --workload ${spiffeId(`app/${language}`)}`);
    expect(JSON.stringify(entry)).toContain(JSON.stringify(context.reason));
    expect(JSON.stringify(entry)).toContain(context.ticket);
  });

  it.each(LANGUAGES)(
    '%s binds a ciphertext to its associated data and encryption context',
    async (language) => {
      const client = clients[language];
      const { ciphertext } = await client.call('encrypt', { ...BOUND, plaintext: hex(SECRET) });
      expect(await client.call('decrypt', { ...BOUND, ciphertext })).toMatchObject({
        plaintext: hex(SECRET),
      });
      for (const wrong of [{ associatedData: hex('row 8') }, { encryptionContext: { tenant: 'other' } }]) {
        expect(await client.refusal('decrypt', { ...BOUND, ciphertext, ...wrong })).toMatchObject({
          reason: 'CIPHERTEXT_REJECTED',
        });
      }
      const { plaintext, wrapped } = await client.call('generateDataKey', { ...BOUND, length: 64 });
      expect(plaintext).toHaveLength(128);
      expect(await client.call('decrypt', { ...BOUND, ciphertext: wrapped })).toMatchObject({ plaintext });
    },
  );

  it.each(LANGUAGES)("%s verifies and decrypts every other client's results", async (language) => {
    const client = clients[language];
    for (const other of Object.values(clients)) {
      const { signature } = await other.call('sign', SIGN);
      const { mac } = await other.call('mac', { key: 'shared/mac', message });
      const { ciphertext } = await other.call('encrypt', { ...BOUND, plaintext: message });
      expect(await client.call('verify', { ...SIGN, signature })).toMatchObject({ valid: true });
      expect(await client.call('verifyMac', { key: 'shared/mac', message, mac })).toMatchObject({
        valid: true,
      });
      expect(await client.call('decrypt', { ...BOUND, ciphertext })).toMatchObject({ plaintext: message });
    }
  });

  it.each(SMALL)(
    "Tink in %s encrypts beyond the broker's size limit, and every other Tink decrypts that",
    async (language) => {
      const envelope = { key: 'shared/data', associatedData: hex('row 7') };
      const plaintext = hex(SECRET.repeat(5000));
      const { ciphertext } = await clients[language].call('tinkEncrypt', { ...envelope, plaintext });
      for (const reader of SMALL) {
        expect(await clients[reader].call('tinkDecrypt', { ...envelope, ciphertext })).toEqual({ plaintext });
      }
      await clients[language].refusal('tinkDecrypt', {
        ...envelope,
        ciphertext,
        associatedData: hex('row 8'),
      });
    },
  );
});

describe('verdicts', () => {
  const FAILED = { reason: 'VERIFICATION_FAILED', performed: 'yes', metadata: { version: '1' } };

  it.each(LANGUAGES)('%s fails for a signature or a MAC that is not valid', async (language) => {
    const client = clients[language];
    const { signature } = await client.call('sign', SIGN);
    const digest = createHash('sha256').update('other').digest('hex');
    for (const forged of [
      { message: hex('other'), signature },
      { digest, signature },
      { message, signature: '00'.repeat(64) },
    ])
      expect(await client.refusal('verify', { key: SIGN.key, ...forged })).toMatchObject(FAILED);
    const { mac } = await client.call('mac', { key: 'shared/mac', message });
    const forged = { key: 'shared/mac', message: hex('other'), mac };
    expect(await client.refusal('verifyMac', forged)).toMatchObject(FAILED);
  });

  it('every client tells an unfinished search from a forgery', async () => {
    const request = { key: 'own/mac', message };
    await deployment.operator.run(`keys create ${request.key} --purpose mac --algorithm HS256`);
    await deployment.untilActive(request.key, 1);
    const { mac } = await clients[LANGUAGES[0]].call('mac', request);
    // The broker tries eight versions for a MAC.
    for (let version = 2; version <= 9; version += 1) await deployment.rotate(request.key, version);
    await inEach(async (language) => {
      expect(await clients[language].refusal('verifyMac', { ...request, mac }), language).toMatchObject({
        reason: 'VERIFICATION_INCOMPLETE',
        performed: 'yes',
      });
      const pinned = await clients[language].call('verifyMac', { ...request, mac, version: 1 });
      expect(pinned, language).toMatchObject({ valid: true, version: 1 });
    });
  });
});

describe('input that would be lost', () => {
  const LOSSY_JSON = ['{"a":NaN}', '{"a":1,"a":2}', '{"a":9007199254740993}', '{"a":"\\ud800"}'];
  const LOSSY_CLAIMS = {
    typescript: ['new Set([1])', 'new Map([[1, 2]])', 'Promise.resolve(1)', 'NaN'].map((v) => `{a: [${v}]}`),
    python: ['{1}', '{1: 2}', 'threading.Event()', 'float("nan")', '2**53 + 1'].map((v) => `{"a": [${v}]}`),
    go: [...LOSSY_JSON, Buffer.from('{"a":"\xff"}', 'latin1')],
    java: LOSSY_JSON,
  };

  it.each(LANGUAGES)('%s signs no claims that JSON would lose or change', async (language) => {
    const request = (source: string) => ({
      key: 'shared/jwt',
      lifetimeSeconds: 60,
      claimsSource: hex(source),
    });
    const { jwt } = await clients[language].call('signJwt', request('{"a": [1]}'));
    expect(decodeJwt(jwt)).toMatchObject({ a: [1] });
    for (const source of LOSSY_CLAIMS[language]) {
      expect(await clients[language].refusal('signJwt', request(source)), String(source)).toMatchObject({
        reason: 'REQUEST_INVALID',
        performed: 'no',
      });
    }
  });

  // The compilers of Go and Java refuse a misspelt field.
  it.each(LANGUAGES.filter((language) => language === 'typescript' || language === 'python'))(
    '%s refuses a misspelt field',
    async (language) => {
      for (const call of ['seal', 'encrypt']) {
        const misspelt = { key: BOUND.key, plaintext: message, aad: 'row 7' };
        expect((await clients[language].refusal(call, misspelt)).message).toContain('aad');
      }
    },
  );

  it.each(LANGUAGES.filter((language) => language !== 'go'))(
    '%s refuses a field of another call',
    async (language) => {
      const request = { key: 'shared/mac', message, associatedData: hex('row 7') };
      expect((await clients[language].refusal('mac', request)).message).toMatch(/associated_?data/i);
    },
  );
});

describe('shared data', () => {
  const ROW = { ...BOUND, key: 'shared/rows' };
  const FRAME_BYTES = 65_536;
  const textOf = (sealed: string) => Buffer.from(sealed, 'hex').toString('latin1');
  const rejected = (text: RegExp) => ({
    reason: 'CIPHERTEXT_REJECTED',
    message: expect.stringMatching(text),
  });

  async function expectAllOpen(rows, version: number): Promise<void> {
    await inEach(async (reader) => {
      for (const { writer, sealed, plaintext } of rows) {
        const opened = await clients[reader].call('open', { ...ROW, sealed });
        expect([opened.plaintext === plaintext, opened.version], `${writer} to ${reader}`).toEqual([
          true,
          version,
        ]);
      }
    });
  }

  const expectOutstanding = (version: number, total: number) =>
    eventually(async () =>
      expect(await deployment.operator.json(`keys outstanding ${ROW.key}@${version}`)).toMatchObject({
        total: String(total),
      }),
    );

  it('each client opens what each other one sealed, before and after `re-encrypt` and `rewrap`', async () => {
    const { home } = deployment;
    const rows = [];
    for (const writer of LANGUAGES) {
      for (const size of [0, 21, FRAME_BYTES, 2 * FRAME_BYTES + 1]) {
        const plaintext = hex(Buffer.alloc(size, SECRET));
        rows.push({ writer, plaintext, ...(await clients[writer].call('seal', { ...ROW, plaintext })) });
      }
    }
    await expectAllOpen(rows, 1);
    await expectOutstanding(1, rows.length);

    await deployment.rotate(ROW.key, 2);
    for (const [n, { sealed }] of rows.entries()) home.write(`rows/${n}`, Buffer.from(sealed, 'hex'));
    await home
      .as('migrator')
      .run(`re-encrypt rows --associated-data 'row 7' --encryption-context tenant=äcme`);
    for (const [n, row] of rows.entries()) row.sealed = hex(home.read(`rows/${n}`));
    await expectAllOpen(rows, 2);
    await expectOutstanding(1, 0);
    await expectOutstanding(2, rows.length);

    await deployment.rotate(ROW.key, 3);
    // Each client rewraps one row of each writer.
    for (const [n, row] of rows.entries()) {
      const client = clients[LANGUAGES[n % LANGUAGES.length]];
      Object.assign(row, await client.call('rewrap', { ...ROW, sealed: row.sealed }));
    }
    await expectOutstanding(2, 0);
    await expectAllOpen(rows, 3);
  });

  it.each(LANGUAGES)('%s refuses a moved, changed, truncated or extended envelope', async (language) => {
    const { sealed } = await clients[language].call('seal', { ...BOUND, plaintext: hex(SECRET) });
    for (const wrong of [
      { associatedData: hex('row 8') },
      { encryptionContext: { tenant: 'other' } },
      { sealed: sealed.slice(0, -1) + (sealed.endsWith('0') ? '1' : '0') },
      { sealed: sealed.slice(0, -2) },
      { sealed: sealed.slice(0, 60) },
      { sealed: `${sealed}00` },
    ]) {
      const { reason } = await clients[language].refusal('open', { ...BOUND, sealed, ...wrong });
      expect(reason).toBe('CIPHERTEXT_REJECTED');
    }
  });

  it('every client refuses version 3 under an AES key, until the command in its error has converted it', async () => {
    const { home } = deployment;
    const row = { key: BOUND.key, associatedData: BOUND.associatedData };
    await using sdk = await connectSdk(deployment.profile(certificateOf('migrator')));
    const stored = await aesV3Envelope(sdk, { key: row.key, plaintext: SECRET, associatedData: 'row 7' });
    const old = { ...row, sealed: hex(stored) };
    const command = 're-encrypt --new-data-key --allow-aes-envelope-v3';
    const refused = {
      ...rejected(new RegExp(`lastmile ${command}.*allow_?aes_?envelope_?v3`, 'i')),
      performed: 'no',
    };
    await inEach(async (language) => {
      const profile = deployment.profile(certificateOf(`app/${language}`));
      const allowing = await drivers[language].connect({ ...profile, allowAesEnvelopeV3: true });
      const refusing = await drivers[language].connect({ ...profile, refuseAesEnvelopeV3: true });
      for (const client of [clients[language], refusing])
        expect(await client.refusal('open', old), language).toMatchObject(refused);
      expect(await allowing.call('open', old), language).toMatchObject({ plaintext: hex(SECRET) });
      for (const client of [clients[language], allowing]) {
        expect(await client.refusal('rewrap', old), language).toMatchObject(refused);
        const { sealed } = await client.call('seal', { ...row, plaintext: message });
        expect(textOf(sealed), language).toMatch(/^lastmile-envelope-v4\n/);
      }
      for (const client of [allowing, refusing]) await client.call('close');
    });

    home.write('old-rows/7', stored);
    await home.as('migrator').run(`${command} old-rows --key ${row.key} --associated-data 'row 7'`);
    await inEach(async (language) => {
      const opened = await clients[language].call('open', { ...row, sealed: hex(home.read('old-rows/7')) });
      expect(opened, language).toMatchObject({ plaintext: hex(SECRET) });
    });
  });

  it.each(['A256GCM', 'RSA-OAEP-256'])(
    'every client rewraps an envelope under %s, but keeps no data key of a compromised version',
    async (algorithm) => {
      const key = `own/stolen-${algorithm.toLowerCase()}`;
      await deployment.operator.run(`keys create ${key} --purpose encrypt --algorithm ${algorithm}`);
      await deployment.untilActive(key, 1);
      const stored = await inEach(async (language) => {
        const client = clients[language];
        const { sealed } = await client.call('seal', { key, plaintext: message });
        const { ciphertext } = await client.call('encrypt', { key, plaintext: message });
        return { language, ciphertext, sealed: (await client.call('rewrap', { key, sealed })).sealed };
      });
      await deployment.rotate(key, 2);
      await deployment.operator.run(`keys compromise ${key}@1 --still-decrypt --reason drill`);
      for (const { language, sealed, ciphertext } of stored) {
        const client = clients[language];
        expect(await eventually(() => client.refusal('rewrap', { key, sealed })), language).toMatchObject({
          reason: 'KEY_UNUSABLE',
          performed: 'no',
        });
        expect(await client.call('open', { key, sealed }), language).toMatchObject({ plaintext: message });
        const direct = await client.call('rewrap', { key, sealed: ciphertext });
        expect(direct, language).toMatchObject({ version: 2 });
      }
    },
  );

  it.each(LANGUAGES)('%s names the operation that a denied call needs', async (language) => {
    const { sealed } = await clients[language].call('seal', { ...BOUND, plaintext: message });
    for (const [call, input, operation] of [
      ['seal', { plaintext: message }, 'generate-data-key'],
      ['open', { sealed }, 'decrypt'],
      ['rewrap', { sealed }, 're-encrypt'],
    ]) {
      expect(await clients[language].refusal(call, { ...BOUND, ...input, key: 'forbidden' })).toMatchObject({
        reason: 'POLICY_DENIED',
        performed: 'no',
        message: expect.stringContaining(`needs the operation ${operation}`),
      });
    }
  });

  it.each(LANGUAGES)('%s opens and rewraps a direct ciphertext', async (language) => {
    const client = clients[language];
    const { ciphertext } = await client.call('encrypt', { ...BOUND, plaintext: message });
    const { sealed } = await client.call('rewrap', { ...BOUND, sealed: ciphertext });
    expect(await client.call('open', { ...BOUND, sealed })).toMatchObject({ plaintext: message });
  });

  it.each(LANGUAGES)('%s names the right call for an envelope', async (language) => {
    const client = clients[language];
    for (const plaintext of [message, hex(SECRET.repeat(10_000))]) {
      const { sealed: ciphertext } = await client.call('seal', { ...BOUND, plaintext });
      const error = await client.refusal('decrypt', { ...BOUND, ciphertext });
      expect(error.message).toMatch(/\bopen\b/i);
      if (plaintext === message) expect(error.reason).toBe('CIPHERTEXT_REJECTED');
      expect((await client.refusal('reEncrypt', { ...BOUND, ciphertext })).message).toMatch(/rewrap/i);
    }
  });

  it.each(SMALL)('every client names Tink for an envelope from Tink in %s', async (language) => {
    const { key, associatedData } = BOUND;
    for (const plaintext of [message, hex(SECRET.repeat(10_000))]) {
      const { ciphertext: sealed } = await clients[language].call('tinkEncrypt', {
        key,
        associatedData,
        plaintext,
      });
      for (const reader of LANGUAGES)
        expect(await clients[reader].refusal('open', { key, associatedData, sealed }), reader).toMatchObject(
          rejected(/Tink/),
        );
    }
  });
});

describe('key sets', () => {
  const key = 'shared/tokens';
  const keySets = () =>
    inEach(async (language) => JSON.parse((await clients[language].call('getKeySet', { key })).jwks));

  it('each client verifies every JWT locally through two rotations and a roll-back, until a compromise', async () => {
    const { operator } = deployment;
    const tokens = [];
    const signAndVerifyAll = async (version: number) => {
      await deployment.untilActive(key, version);
      for (const sub of LANGUAGES) {
        const signed = await clients[sub].call('signJwt', {
          key,
          claims: { sub, aud: 'bank' },
          lifetimeSeconds: 3600,
        });
        expect(signed.version).toBe(version);
        tokens.push({ sub, ...signed });
      }
      await inEach(async (verifier) => {
        for (const { sub, jwt } of tokens)
          expect(await clients[verifier].attempt('verifyJwt', { key, jwt }), verifier).toMatchObject({
            result: { claims: { sub } },
          });
      });
    };

    await signAndVerifyAll(1);
    for (const version of [2, 3]) {
      await operator.run(
        `keys rotate ${key} --overlap 1s --keep ${version === 2 ? '1s' : '1h'} --reason scheduled`,
      );
      // The rotation waits for these fetches, so a verifier that caches its set also knows the new version in time.
      const cached = await eventually(async () => {
        const sets = await keySets();
        for (const { keys } of sets) expect(keys).toHaveLength(version);
        return sets;
      });
      await signAndVerifyAll(version);
      for (const set of cached) await jwtVerify(tokens.at(-1).jwt, createLocalJWKSet(set));
    }
    await operator.run(`keys rotation roll-back ${key} --reason drill`);
    await signAndVerifyAll(2);

    await operator.run(`keys compromise ${key}@1 --reason drill`);
    await inEach(async (verifier) => {
      await clients[verifier].refusal('verifyJwt', { key, jwt: tokens[0].jwt });
      await clients[verifier].call('verifyJwt', { key, jwt: tokens.at(-1).jwt });
    });
  });
});

it('every client refuses to export one public key of several, and returns them all on request', async () => {
  // The cluster has only one token.
  const instance = await startInstance({
    prepare: (directory) => allowPayments(directory, 'pairs', 'own/*'),
  });
  opened.defer(() => instance.stop());
  const key = 'own/pairs';
  const kind = '--purpose sign --algorithm Ed25519 --token a --token b'.split(' ');
  await runLastmile(['keys', 'create', key, ...kind, '--instance', instance.directory]);
  await inEach(async (language) => {
    const client = await drivers[language].connect({ instance: instance.directory, profile: 'payments' });
    expect(await client.refusal('getPublicKey', { key }), language).toMatchObject({
      reason: 'REQUEST_INVALID',
      message: expect.stringContaining(`${key}@1 has 2 key pairs`),
    });
    const { pem } = await client.call('getPublicKey', { key, all: true });
    expect(pem.match(/BEGIN PUBLIC KEY/g), language).toHaveLength(2);
    expect(JSON.parse((await client.call('getKeySet', { key })).jwks).keys, language).toHaveLength(2);
    await client.call('close');
  });
});

describe('fitting in', () => {
  it.each(LANGUAGES)('%s issues a certificate through its generic entry point', async (language) => {
    const issue = (key: string) => {
      const publicKey = { subject: [{ type: 'CN', value: language }] };
      const request = codec('lastmile.v1.SignCertificateRequest').encode({ key, profile: 'root', publicKey });
      return { method: 'SignCertificate', request: hex(request) };
    };
    const { response } = await clients[language].call('call', issue('shared/ca'));
    const { certificate } = codec('lastmile.v1.SignCertificateResponse').decode(Buffer.from(response, 'hex'));
    expect(new X509Certificate(certificate).subject).toBe(`CN=${language}`);
    expect(await clients[language].refusal('call', issue('forbidden'))).toMatchObject({
      reason: 'POLICY_DENIED',
      performed: 'no',
    });
  });

  it.each(LANGUAGES)('%s connects from a profile in code, with a default deadline', async (language) => {
    const { home, ports } = deployment;
    const { certificate, key } = certificateOf(`app/${language}`);
    const inline = {
      target: targetOf(ports),
      brokerId: spiffeId('lastmile/broker'),
      certificate: home.read(`.lastmile/${certificate}`).toString(),
      key: home.read(`.lastmile/${key}`).toString(),
      trustBundle: home.path('.lastmile/svid/svid_bundle.pem'),
    };
    const client = await drivers[language].connect({ inline, defaultDeadlineMs: 1 });
    // The client has no connection yet, and no handshake and audited signature fit in a millisecond.
    const { reason } = await client.refusal('sign', { ...SIGN, deadlineMs: undefined });
    expect(reason).toMatch(/^(DEADLINE_EXCEEDED|BROKER_UNREACHABLE)$/);
    expect(await verifiesLocally(client, await client.call('sign', SIGN))).toBe(true);
    await client.call('close');
  });

  // The other languages' examples are on their pages, and the tests of those pages run them.
  it.each(LANGUAGES.filter((language) => language === 'typescript'))(
    "the example in %s passes against the test container's entry point",
    async (language) => {
      await using container = await startTestContainer();
      const cwd = deployment.home.path(`${language}-service/example`);
      cpSync(`${ROOT}/deploy/examples/ci`, cwd, { recursive: true });
      const printed = await must(process.execPath, ['--test'], {
        cwd,
        env: { LASTMILE_TEST_URL: container.url },
      });
      expect(printed).toMatch(/pass 2\n. fail 0/);
    },
  );
});

describe('limits, freezes and approvals', () => {
  it.each(LANGUAGES)(
    '%s gets its signature although the response is lost, under a budget of one',
    async (language) => {
      await using network = await NetworkPath.to([deployment.ports[0]]);
      const client = await connectApp(language, { target: targetOf(network.ports) });
      await client.call('sign', SIGN);
      const closeLossyConnection = network.loseResponses();
      const signing = client.attempt('sign', { key: 'budget', message });
      const filter = `--key budget --workload ${spiffeId(`app/${language}`)}`;
      await eventually(async () => expect(await deployment.uses(filter)).not.toEqual([]));
      closeLossyConnection();
      expect(await signing).toMatchObject({ result: { version: 1 } });
      const exhausted = await client.refusal('sign', { key: 'budget', message });
      expect(exhausted).toMatchObject({ reason: 'RATE_LIMITED', performed: 'no' });
      expect(exhausted.retryAfterMs ?? undefined).toBeUndefined();
      await client.call('close');
    },
  );

  it.each(LANGUAGES)(
    '%s waits for a rate limit within its deadline, and otherwise says when to retry',
    async (language) => {
      const client = clients[language];
      await client.call('sign', { key: 'paced', message });
      await client.call('sign', { key: 'paced', message });
      await client.call('sign', { key: 'hourly', message });
      const error = await client.refusal('sign', { key: 'hourly', message });
      expect(error).toMatchObject({ reason: 'RATE_LIMITED', performed: 'no' });
      expect(Math.round(error.retryAfterMs / 600_000)).toBe(6);
    },
  );

  it.each(LANGUAGES)('%s reports a freeze, and works again after it', async (language) => {
    const workload = spiffeId(`app/${language}`);
    await deployment.operator.run(`freeze workload ${workload} --reason drill`);
    expect(await clients[language].refusal('sign', SIGN)).toMatchObject({
      reason: 'CREDENTIAL_FROZEN',
      performed: 'no',
    });
    await deployment.operator.run(`unfreeze workload ${workload} --reason 'drill over'`);
    await eventually(() => clients[language].call('sign', SIGN));
  });

  it.each(LANGUAGES)('%s waits for an approval, across a broken connection', async (language) => {
    await using network = await NetworkPath.to([deployment.ports[0]]);
    const client = await connectApp(language, { target: targetOf(network.ports) });
    const request = { key: 'approved', message: hex(`release by ${language}`) };
    const pending = await client.refusal('sign', request);
    expect(pending).toMatchObject({ reason: 'APPROVAL_REQUIRED', performed: 'no' });
    const waiting = client.attempt('sign', { ...request, waitForApproval: true, deadlineMs: 240_000 });
    // A wait must not hold up the client's other calls.
    await client.call('sign', SIGN);
    network.cut();
    network.mend();
    await deployment.vote('approve', pending.metadata.approval);
    expect(await waiting).toMatchObject({ result: { version: 1 } });
    await client.call('close');
  });

  it.each(LANGUAGES)('%s stops waiting when the request is rejected', async (language) => {
    const request = { key: 'approved', message: hex(`unwanted release by ${language}`) };
    const { metadata } = await clients[language].refusal('sign', request);
    const waiting = clients[language].refusal('sign', {
      ...request,
      waitForApproval: true,
      deadlineMs: 240_000,
    });
    await clients[language].call('sign', SIGN);
    await deployment.vote('reject', metadata.approval);
    expect(await waiting).toMatchObject({ performed: 'no', message: expect.stringContaining('rejected') });
  });
});

describe("the broker's identity", () => {
  it.each(LANGUAGES)('%s sends nothing to a server with another SPIFFE ID', async (language) => {
    const client = await connectApp(language, { brokerId: spiffeId('lastmile/other') });
    const error = await client.refusal('encrypt', { key: 'never-sent', plaintext: hex(SECRET) });
    expect(error).toMatchObject({ reason: 'BROKER_UNTRUSTED', performed: 'no' });
    expect(error.message).toContain(spiffeId('lastmile/broker'));
    expect(error.message).toContain(spiffeId('lastmile/other'));
    expect(await deployment.uses('--key never-sent')).toEqual([]);
    await client.call('close');
  });

  it.each(LANGUAGES)(
    '%s refuses a broker from another CA, until its trust bundle has that CA',
    async (language) => {
      const trustBundle = `${language}-bundle.pem`;
      const other = (await SvidIssuer.create('prod.example')).certificate;
      deployment.home.write(`.lastmile/${trustBundle}`, other);
      const client = await connect(language, { ...pod(), trustBundle });
      expect(await client.refusal('sign', SIGN)).toMatchObject({
        reason: 'BROKER_UNTRUSTED',
        performed: 'no',
      });
      deployment.home.write(
        `.lastmile/${trustBundle}`,
        `${other}\n${deployment.home.read('.lastmile/svid/svid_bundle.pem')}`,
      );
      await eventually(() => client.call('sign', SIGN));
      await client.call('close');
    },
  );
});

describe("the workload's identity", () => {
  it.each(LANGUAGES)(
    '%s reuses its token after a restart only if the profile names a key file',
    async (language) => {
      const kept = { ...pod(), key: `tokens/${language}.key` };
      await (await connect(language, kept)).call('sign', SIGN);
      expect(statSync(deployment.home.path(`.lastmile/${kept.key}`)).mode & 0o777).toBe(0o600);
      // The key file has one format, so a service can change its language.
      for (const next of LANGUAGES) await (await connect(next, kept)).call('sign', SIGN);
      const forgetful = await connect(language, { evidence: kept.evidence });
      expect(await forgetful.refusal('sign', SIGN)).toMatchObject({
        reason: 'EVIDENCE_REPLAYED',
        performed: 'no',
      });
    },
  );

  it.each(LANGUAGES)(
    '%s reports a missing or invalid token without quoting it, and recovers',
    async (language) => {
      const path = `tokens/${language}-late`;
      const client = await connect(language, { evidence: { from: 'file', path } });
      expect(await client.refusal('sign', SIGN)).toMatchObject({
        reason: 'EVIDENCE_UNAVAILABLE',
        performed: 'no',
      });
      const token = writeToken(path, { aud: 'https://other.example' });
      const error = await eventually(async () => {
        const refused = await client.refusal('encrypt', { ...BOUND, plaintext: hex(SECRET) });
        expect(refused).toMatchObject({ reason: 'EVIDENCE_WRONG_AUDIENCE', performed: 'no' });
        return JSON.stringify(refused);
      });
      for (const secret of [...token.split('.').slice(1), SECRET, hex(SECRET)])
        expect(error).not.toContain(secret);
      writeToken(path);
      await eventually(() => client.call('sign', SIGN));
    },
  );

  it.each(LANGUAGES)('%s signs with a profile that holds PEM text', async (language) => {
    const read = (file: string) => deployment.home.read(`.lastmile/${file}`).toString();
    const { certificate, key } = certificateOf(`app/${language}`);
    const trustBundle = read('svid/svid_bundle.pem');
    const client = await connect(language, { certificate: read(certificate), key: read(key), trustBundle });
    expect(await verifiesLocally(client, await client.call('sign', SIGN))).toBe(true);
    await client.call('close');
  });

  it.each(LANGUAGES)('%s reads PEM files and tokens as editors and shells save them', async (language) => {
    const path = `tokens/${language}-forms`;
    const files = { ...certificateOf(`app/${language}`), trustBundle: 'svid/svid_bundle.pem', path };
    for (const [index, [form]] of textForms('').entries()) {
      function saved(field: keyof typeof files): string {
        const [, bytes] = textForms(deployment.home.read(`.lastmile/${files[field]}`).toString())[index];
        const copy = `forms/${language}-${index}-${field}`;
        deployment.home.write(`.lastmile/${copy}`, bytes);
        return copy;
      }
      // The Java library reads only UTF-8. Its ProfileTest has the refusal.
      if (language === 'java' && form.startsWith('UTF-16')) continue;
      const trustBundle = saved('trustBundle');
      writeToken(path);
      for (const identity of [
        { certificate: saved('certificate'), key: saved('key') },
        { evidence: { from: 'file', path: saved('path') } },
      ]) {
        const client = await connect(language, { ...identity, trustBundle });
        expect((await client.attempt('sign', SIGN)).error, form).toBeUndefined();
        await client.call('close');
      }
    }
  });

  it.each(LANGUAGES)("%s takes its SVID from the language's SPIFFE library", async (language) => {
    const name = `app/${language}`;
    const read = (file: string) => deployment.home.read(`.lastmile/${file}`).toString();
    const files = certificateOf(name);
    const svid = { spiffeId: spiffeId(name), certificate: read(files.certificate), key: read(files.key) };
    const agent = await FakeWorkloadApi.start({
      svids: [svid],
      x509Bundles: { 'prod.example': read('svid/svid_bundle.pem') },
    });
    opened.defer(() => agent.stop());
    const profile = deployment.profile({ workloadApi: agent.address, trustBundle: undefined });
    const workloadApi = language === 'java' ? await agent.listenOnLoopback() : agent.address;
    const client = await drivers[language].connect({ ...profile, workloadApi });
    const context = { ticket: `SPIRE-${language}` };
    await client.call('sign', { ...SIGN, context });
    const [entry] = await deployment.uses(`--ticket ${context.ticket}`);
    expect(JSON.stringify(entry)).toContain(
      createHash('sha256').update(new X509Certificate(svid.certificate).raw).digest('hex'),
    );
    await client.call('close');
  });

  it.each(LANGUAGES.filter((language) => language === 'python'))(
    '%s signs in forked children, with one token',
    async (language) => {
      const client = await connect(language, pod());
      // A server forks its workers before or after the first call.
      for (const _ of ['before', 'after']) {
        const { signatures } = await client.call('signInForks', { ...SIGN, children: 3 });
        expect(signatures).toHaveLength(3);
        for (const signature of signatures)
          expect(await verifiesLocally(client, { signature, version: 1 })).toBe(true);
      }
    },
  );
});

describe.each(SMALL)('what %s leaves to the agent', (language) => {
  it.each([
    ['proof', { proof: 'required' }],
    ['onBehalfOf', { onBehalfOf: { from: 'file', path: 'person.jwt' } }],
    ['statements', { statements: ['provenance.json'] }],
    ['tpm', { certificate: undefined, evidence: [{ from: 'file', path: 'token' }, { from: 'tpm' }] }],
    [
      'command',
      { certificate: undefined, evidence: { from: 'command', kind: 'nitro', command: ['attest'] } },
    ],
    ['evidence', { evidence: { from: 'file', path: 'token' } }],
    ['login', { login: {} }],
    ['workloadApi', { workloadApi: true, certificate: undefined, key: undefined, trustBundle: undefined }],
    ['insecureSkipVerify', { insecureSkipVerify: true }],
    ['brokerId', { brokerId: undefined }],
    ['brokerId', { brokerId: '' }],
    ['target', { target: 7443 }],
  ])('a profile is refused by the name %s', async (name, fields) => {
    const profile = deployment.profile({ ...certificateOf(`app/${language}`), ...fields });
    const error = await new Client(drivers[language], 'refused').refusal('connect', profile);
    expect(error).toMatchObject({ reason: 'REQUEST_INVALID', message: expect.stringContaining(name) });
  });

  it.each([
    ['needs-proof', 'proof'],
    ['needs-hardware', 'hardware-evidence'],
    ['needs-subject', 'delegation'],
  ])('the rule %s gives an error that names the agent', async (key, needs) => {
    expect(await clients[language].refusal('sign', { key, message })).toMatchObject({
      reason: 'POLICY_DENIED',
      metadata: { needs },
      message: expect.stringContaining('lastmile-agent'),
    });
  });
});

describe('outages', () => {
  const BRIEF = { ...SIGN, deadlineMs: 1000 };
  const TIMED_OUT = expect.stringMatching(/^(DEADLINE_EXCEEDED|BROKER_UNREACHABLE)$/);

  /** Returns a client in a process of its own, whose only target is `end`. */
  async function serviceBehind(end: DeadEnd, language: string) {
    const driver = startDriver(language);
    const fields = { ...certificateOf(`app/${language}`), target: targetOf([end.port]) };
    const client = await driver.connect(deployment.profile(fields));
    const closeAndExit = async () => {
      expect(end.clientSockets(), language).not.toEqual([]);
      await client.call('close');
      // Sooner than a limit on connecting, or the keepalive, would end them.
      await vi.waitFor(() => expect(end.clientSockets(), language).toEqual([]), 4000);
      expect(await driver.end(), language).toBe(0);
      expect(driver.stderr, language).toBe('');
    };
    return { client, closeAndExit };
  }

  /** Makes a call that fails unsent, and returns the socket of its attempt to connect. */
  async function hangingSocket(end: DeadEnd, client: Client, language: string): Promise<string> {
    // A JVM's first call can end before it has dialled.
    return await eventually(async () => {
      expect(await client.refusal('sign', BRIEF), language).toMatchObject({
        reason: TIMED_OUT,
        performed: 'no',
      });
      expect(end.clientSockets(), language).toHaveLength(1);
      return end.clientSockets()[0];
    });
  }

  it.each(DEAD_ENDS)(
    'if the target %s, every client fails by its deadline, ends the attempt, dials again, closes its socket and exits',
    async (_, start) => {
      await inEach(async (language) => {
        await using end = await start();
        const { client, closeAndExit } = await serviceBehind(end, language);
        const first = await hangingSocket(end, client, language);
        await vi.waitFor(() => expect(end.clientSockets(), language).not.toContain(first), 40_000);
        await hangingSocket(end, client, language);
        await closeAndExit();
      });
    },
  );

  it('every client recovers from one unanswered handshake, and exits although its connection then goes silent', async () => {
    await inEach(async (language) => {
      await using balancer = await HangingBalancer.start();
      const { client, closeAndExit } = await serviceBehind(balancer, language);
      await hangingSocket(balancer, client, language);
      balancer.forwardTo(deployment.ports[0]);
      await vi.waitFor(() => client.call('sign', BRIEF), 60_000);
      balancer.hang();
      await closeAndExit();
    });
  });
});

it('after a rotation, every client verifies and decrypts earlier results with the same call, and re-encrypts', async () => {
  const earlier = await inEach(async (language) => ({
    ...(await clients[language].call('sign', SIGN)),
    ...(await clients[language].call('mac', { key: 'shared/mac', message })),
    ...(await clients[language].call('encrypt', { ...BOUND, plaintext: message })),
  }));
  // Waiting for clients that have read a public key is not the subject here.
  await deployment.operator.run(
    'keys rotate shared/sign shared/mac shared/data --overlap 1s --keep 1s --no-wait --reason scheduled',
  );
  for (const [i, language] of LANGUAGES.entries()) {
    const client = clients[language];
    const { signature, mac, ciphertext } = earlier[i];
    await eventually(async () => {
      for (const other of Object.values(clients)) await other.call('getPublicKey', { key: SIGN.key });
      expect(await client.call('sign', SIGN)).toMatchObject({ version: 2 });
      expect(await client.call('mac', { key: 'shared/mac', message })).toMatchObject({ version: 2 });
      expect(await client.call('encrypt', { ...BOUND, plaintext: message })).toMatchObject({ version: 2 });
    });
    expect(await client.call('verify', { ...SIGN, signature })).toMatchObject({ valid: true, version: 1 });
    expect(await client.call('verifyMac', { key: 'shared/mac', message, mac })).toMatchObject({
      valid: true,
      version: 1,
    });
    const renewed = await client.call('reEncrypt', { ...BOUND, ciphertext });
    expect(await client.call('decrypt', { ...BOUND, ciphertext: renewed.ciphertext })).toMatchObject({
      plaintext: message,
      version: 2,
    });
  }
});

describe.each(LANGUAGES.filter((language) => language === 'python'))('the SDK tutorial, with %s', () => {
  let project: TutorialProject;
  const tokens = async () => [await project.variable('FIRST'), await project.variable('SECOND')];

  beforeAll(async () => {
    project = await TutorialProject.create(deployment.home);
    await project.guide.follow('1.');
  });
  afterAll(() => project?.stopServer());

  it('signs a JWT and verifies it locally', async () => {
    await project.guide.follow('2.');
    project.save('2.', 'client.mjs', 'tokens.mjs', 'try-token.mjs');
    await project.guide.follow('2.');
  });

  it('names the operation that a denied `seal` needs', async () => {
    project.save('3.', 'cards.mjs', 'try-card.mjs');
    expect(await project.guide.next('3.')).toMatch(/seal.*generate-data-key/);
  });

  it('a Fastify service with default options stores a version 4 envelope as base64, and Python opens it', async () => {
    await project.guide.follow('3.');
    project.save('4.', 'server.mjs');
    expect(await project.guide.follow('4.')).toContain(`{"card":"${btoa('lastmile-envelope-v4\n')}`);
    project.save('5.', 'refunds.py');
    await project.guide.follow('5.');
  });

  it('reads old and new orders after both keys rotate under the running service', async () => {
    await project.guide.next('6.');
    await eventually(async () =>
      expect(await deployment.home.as('orders').run('keys mine')).toMatch(/cards +2 .*tokens +2 /s),
    );
    // On a busy machine, the service's reload can take longer than the overlap.
    const { iss, aud, sub } = decodeJwt(await project.variable('FIRST'));
    deployment.home.write('claims.json', JSON.stringify({ iss, aud, sub }));
    const probe = await deployment.home.as('orders').run('sign-jwt orders/tokens claims.json --lifetime 1h');
    await eventually(async () => expect(await project.readOrder(probe.trim())).toMatch(/^200 /));
    await project.guide.follow('6.');
    const [first, second] = await tokens();
    expect(decodeProtectedHeader(second).kid).not.toBe(decodeProtectedHeader(first).kid);
  });

  it('reads both orders after a restart', async () => {
    await project.stopServer();
    await project.startServer();
    const [first, second] = await tokens();
    expect(await project.readOrder(first)).toMatch(/^200 .* 1111$/);
    expect(await project.readOrder(second)).toMatch(/^200 .* 4444$/);
    expect(project.guide.left()).toEqual([]);
  });

  it("refuses a JWT with another order's claims, and a field from another order", async () => {
    const [first, second] = await tokens();
    const mixed = first.split('.').with(1, second.split('.')[1]).join('.');
    for (const token of [mixed, '']) expect(await project.readOrder(token)).toBe('401 invalid token');

    const rowOf = (token: string) => deployment.home.path(`orders/rows/${decodeJwt(token).sub}.json`);
    cpSync(rowOf(second), rowOf(first));
    expect(await project.readOrder(first)).toMatch(/^500 /);
    expect((await project.guide.run('python3 refunds.py')).printed).toContain('CIPHERTEXT_REJECTED');
  });
});

it.each(LANGUAGES)(
  '%s refuses calls once it is closed, and exits by itself without having logged anything',
  async (language) => {
    await clients[language].call('close');
    expect(await clients[language].refusal('sign', SIGN)).toMatchObject({
      reason: 'CLIENT_CLOSED',
      performed: 'no',
    });
    expect(await drivers[language].end()).toBe(0);
    expect(drivers[language].stderr).toBe('');
  },
);
