// @module-tag heavy

import {
  createCipheriv,
  createDecipheriv,
  createHash,
  createHmac,
  randomBytes,
  timingSafeEqual,
} from 'node:crypto';
import { existsSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import { CommandLine } from '../../../test/fakes/commands/command-line.ts';
import { refusal } from '../../../test/fakes/network/fake-broker.ts';

const LOG = { origin: 'example.org/log', leafIndex: 7 };
const TOKEN_KEY = randomBytes(32);
const SIGNATURE = createHash('sha512').update('signature').digest();
const FORGERY = createHash('sha512').update('another').digest();
let shell: CommandLine;
let seen: Record<string, unknown>;

/** Stands in for a token. The commands are under test, not the broker. */
function sealByToken(plaintext: Buffer, associatedData: Buffer): Buffer {
  const iv = randomBytes(12);
  const cipher = createCipheriv('aes-256-gcm', TOKEN_KEY, iv).setAAD(associatedData);
  return Buffer.concat([iv, cipher.update(plaintext), cipher.final(), cipher.getAuthTag()]);
}

function openByToken(ciphertext: Buffer, associatedData: Buffer): Buffer {
  try {
    const decipher = createDecipheriv('aes-256-gcm', TOKEN_KEY, ciphertext.subarray(0, 12)).setAAD(
      associatedData,
    );
    decipher.setAuthTag(ciphertext.subarray(-16));
    return Buffer.concat([decipher.update(ciphertext.subarray(12, -16)), decipher.final()]);
  } catch (cause) {
    throw Object.assign(refusal('CIPHERTEXT_REJECTED', 'no', 'the ciphertext was rejected'), { cause });
  }
}

beforeAll(async () => {
  shell = await CommandLine.start();
});
afterAll(() => shell.stop());

beforeEach(() => {
  const { answers } = shell.broker;
  answers.clear();
  answers.set('WatchKeys', () => ({ cursor: 'c', keys: [] }));
  seen = {};
  answers.set('GetPublicKey', () => ({
    pem: 'PEM\n',
    jwk: '{"kty":"EC"}',
    kid: 'k',
    version: 1,
    algorithms: ['ES256'],
    otherJwks: [],
  }));
  answers.set('Sign', (request, call) => {
    seen = { ...request, peer: call.peerSpiffeId };
    return { signature: Buffer.from('signature'), version: 2, log: LOG };
  });
  answers.set('Verify', (request) => {
    seen = { ...request };
    return { valid: SIGNATURE.equals(request.signature as Buffer), version: 2 };
  });
  answers.set('Encrypt', (request) => ({
    ciphertext: sealByToken(request.plaintext as Buffer, request.associatedData as Buffer),
    version: 1,
    log: LOG,
  }));
  answers.set('GenerateDataKey', (request) => {
    const plaintext = randomBytes(request.length as number);
    return {
      plaintext,
      wrapped: sealByToken(plaintext, request.associatedData as Buffer),
      version: 1,
      log: LOG,
    };
  });
  answers.set('Decrypt', (request) => ({
    plaintext: openByToken(request.ciphertext as Buffer, request.associatedData as Buffer),
    version: 1,
    log: LOG,
  }));
  const hmac = (message: unknown): Buffer =>
    createHmac('sha256', TOKEN_KEY)
      .update(message as Buffer)
      .digest();
  answers.set('Mac', (request) => ({ mac: hmac(request.message), version: 1, log: LOG }));
  answers.set('VerifyMac', (request) => ({
    valid: timingSafeEqual(hmac(request.message), request.mac as Buffer),
    version: 1,
    log: LOG,
  }));
  answers.set('GenerateRandom', (request) => ({
    random: Buffer.alloc(request.length as number, 7),
    log: LOG,
  }));
});

describe('sign', () => {
  it('signs a file using the named client profile', async () => {
    writeFileSync(shell.path('message'), 'hello');
    const run = await shell.run([
      'sign',
      'payments/jwt',
      'message',
      '--as',
      'payments',
      '--out',
      'message.sig',
      '--der',
    ]);
    expect(run).toMatchObject({ code: 0, out: '', err: '' });
    expect(readFileSync(shell.path('message.sig'), 'utf8')).toBe('signature');
    expect(seen).toMatchObject({
      key: 'payments/jwt',
      algorithm: 'ES256',
      message: Buffer.from('hello'),
      signatureFormat: 1,
      peer: 'spiffe://example.org/ns/payments/sa/api',
    });
  });

  it('reads standard input and shows base64 on a terminal, bytes in a pipe', async () => {
    const stdin = Buffer.from('from a pipe');
    const argv = ['sign', 'k', '--as', 'payments', '--algorithm', 'ES256'];
    expect((await shell.run(argv, { stdin })).stdout.toString()).toBe('signature');
    expect(seen.message).toEqual(stdin);
    expect((await shell.run(argv, { stdin, isTTY: true })).out).toBe('c2lnbmF0dXJl\n');
    expect((await shell.run([...argv, '--encoding', 'hex'], { stdin })).out).toBe('7369676e6174757265\n');
  });

  it('prints the signature, key version and audit log reference as JSON with --json', async () => {
    const run = await shell.run(['sign', 'k', '--as', 'payments', '--json'], { stdin: Buffer.from('x') });
    expect(JSON.parse(run.out)).toEqual({
      key: 'k',
      algorithm: 'ES256',
      signature: 'c2lnbmF0dXJl',
      version: 2,
      log: LOG,
    });
  });

  it('sends a digest for input above 1 MiB', async () => {
    const large = randomBytes(1024 * 1024 + 1);
    expect((await shell.run(['sign', 'k', '--as', 'payments'], { stdin: large })).code).toBe(0);
    expect(seen.digest).toEqual(createHash('sha256').update(large).digest());
    expect(seen.message).toBeUndefined();
  });

  it('rejects Ed25519 input above 1 MiB with a hint', async () => {
    const run = await shell.run(['sign', 'k', '--as', 'payments', '--algorithm', 'Ed25519'], {
      stdin: Buffer.alloc(1024 * 1024 + 1),
    });
    expect(run.code).toBe(2);
    expect(run.err).toBe(
      'error: the input is above 1 MiB, and Ed25519 signs whole messages\nnext: sign a digest of it as the message, or use an ECDSA or RSA key\n',
    );
  });

  it('refuses a digest of the wrong length before it is sent', async () => {
    const run = await shell.run(['sign', 'k', '--as', 'payments', '--digest'], { stdin: Buffer.alloc(31) });
    expect(run).toMatchObject({
      code: 2,
      err: 'error: a digest for ES256 has 32 bytes, this input has 31\n',
    });
  });
});

describe('verify', () => {
  it('prints "valid" for a good signature and exits 4 for a bad one', async () => {
    writeFileSync(shell.path('good.sig'), SIGNATURE);
    writeFileSync(shell.path('bad.sig'), FORGERY);
    const good = await shell.run(['verify', 'k', '--as', 'payments', '--signature', 'good.sig'], {
      stdin: Buffer.from('x'),
    });
    expect(good).toMatchObject({ code: 0, out: 'valid, by k version 2\n' });
    const bad = await shell.run(['verify', 'k', '--as', 'payments', '--signature', 'bad.sig'], {
      stdin: Buffer.from('x'),
    });
    expect(bad.code).toBe(4);
    expect(bad.err).toContain('error: the signature is not valid for `k` and this input');
    const asJson = await shell.run(['verify', 'k', '--as', 'payments', '--signature', 'bad.sig', '--json'], {
      stdin: Buffer.from('x'),
    });
    expect([asJson.code, JSON.parse(asJson.out)]).toEqual([4, { key: 'k', valid: false, version: 2 }]);
  });

  it('sends no algorithm of its own, and says if older versions were left untried', async () => {
    writeFileSync(shell.path('old.sig'), FORGERY);
    const untried = (request) => {
      seen = { ...request };
      return { valid: false, version: 9, versionsUntried: true, log: LOG };
    };
    shell.broker.answers.set('Verify', untried).set('VerifyMac', untried);
    for (const command of [
      ['verify', 'k', '--signature'],
      ['mac', 'k', '--verify'],
    ]) {
      const run = await shell.run([...command, 'old.sig', '--as', 'payments'], { stdin: Buffer.from('x') });
      expect(run).toMatchObject({ code: 5, err: expect.stringContaining('name one with --key-version') });
      expect(run.err).not.toContain('valid');
      expect(seen.algorithm ?? '').toBe('');
    }
  });

  it('prints the audit position of a MAC that is not valid', async () => {
    writeFileSync(shell.path('bad.mac'), FORGERY.subarray(0, 32));
    const run = await shell.run(['mac', 'k', '--verify', 'bad.mac', '--as', 'payments', '--json'], {
      stdin: Buffer.from('x'),
    });
    expect([run.code, JSON.parse(run.out)]).toEqual([4, { key: 'k', valid: false, version: 1, log: LOG }]);
  });

  describe.each(['ES256', 'Ed25519'])('after a change from RS384 to %s', (current) => {
    const large = Buffer.alloc(1024 * 1024 + 1, 1);
    const digest = createHash('sha384').update(large).digest();
    const verify = (stdin: Buffer, ...more: string[]) =>
      shell.run(['verify', 'k', '--as', 'payments', '--signature', 'old.sig', ...more], { stdin });

    beforeEach(() => {
      writeFileSync(shell.path('old.sig'), SIGNATURE);
      const versions = [
        { version: 1, state: 'deactivated', algorithms: ['RS384'] },
        { version: 2, state: 'deactivated', algorithms: ['ES512'] },
        { version: 3, state: 'deactivated', algorithms: ['ES256'] },
        { version: 4, state: 'active', algorithms: [current] },
      ];
      shell.broker.answers
        .set('GetPublicKey', () => ({ jwk: '{}', version: 4, algorithms: [current] }))
        .set('WatchKeys', () => ({ cursor: 'c', keys: [{ key: 'k', versions }] }))
        .set('Verify', (request) => {
          if (request.algorithm === 'ES512') throw refusal('POLICY_DENIED', 'no');
          return { valid: digest.equals(request.digest as Buffer), version: 1 };
        });
    });

    it('verifies an old signature while no version is active', async () => {
      shell.broker.answers.set('GetPublicKey', () => {
        throw refusal('KEY_UNUSABLE', 'no');
      });
      expect(await verify(large)).toMatchObject({ code: 0, out: 'valid, by k version 1\n' });
    });

    it('verifies an old signature of a large file or its digest, and no other', async () => {
      expect(await verify(large)).toMatchObject({ code: 0, out: 'valid, by k version 1\n' });
      expect((await verify(digest, '--digest')).code).toBe(0);
      expect((await verify(Buffer.alloc(large.length, 2))).code).toBe(4);
    });
  });
});

describe('text where bytes are expected', () => {
  const run = (words: string, stdin: Uint8Array | string = 'body') =>
    shell.run([...words.split(' '), '--as', 'payments'], { stdin: Buffer.from(stdin) });

  it.each(['hex', 'base64', 'base64url'])(
    'verifies a signature and a MAC in %s, and no forgery',
    async (form) => {
      writeFileSync(shell.path('text.sig'), `${SIGNATURE.toString(form)}\n`);
      writeFileSync(shell.path('forged.sig'), `${FORGERY.toString(form)}\n`);
      await run(`mac k --encoding ${form} --out text.mac`);
      expect((await run('verify k --signature text.sig')).code).toBe(0);
      expect((await run('mac k --verify text.mac')).code).toBe(0);
      expect((await run('verify k --signature forged.sig')).code).toBe(4);
      expect((await run('mac k --verify text.mac', 'other')).code).toBe(4);
    },
  );

  it.each(['verify k --signature page', 'mac k --verify page', 'decrypt k page', 'sign k page --digest'])(
    '`%s` names an error page as text',
    async (words) => {
      writeFileSync(shell.path('page'), '<html>404: Not Found</html>'.padEnd(32));
      expect(await run(words)).toMatchObject({ code: 2, err: expect.stringContaining('is text, but not') });
    },
  );

  it('signs the bytes of a digest in hex, unless it is of another hash', async () => {
    const digest = createHash('sha256').update('body').digest();
    expect((await run('sign k --digest', digest.toString('hex'))).code).toBe(0);
    expect(seen.digest).toEqual(digest);
    expect(await run('sign k --digest --algorithm ES512', digest.toString('hex'))).toMatchObject({
      code: 2,
      err: expect.stringContaining('has 64 bytes, this input is the hex or base64 of 32'),
    });
  });

  it.each([10, 200_000])('decrypts %d bytes from wrapped base64', async (size) => {
    const plaintext = randomBytes(size);
    const { stdout } = await run('encrypt k', plaintext);
    const opened = await run('decrypt k', stdout.toString('base64').replaceAll(/.{76}/g, '$&\r\n'));
    expect(opened.stdout.equals(plaintext)).toBe(true);
  });

  it('reports an envelope that ends after its first line as damaged', async () => {
    expect((await run('decrypt k', 'lastmile-envelope-v2\n')).code).toBe(4);
  });
});

describe('encrypt and decrypt', () => {
  it.each([
    ['1 byte', 1, 'lastmile-ciphertext'],
    ['64 KiB', 65_536, 'lastmile-ciphertext'],
    ['64 KiB plus one byte', 65_537, 'lastmile-envelope-v2'],
    ['empty input', 0, 'lastmile-envelope-v2'],
    ['several frames', 300_000, 'lastmile-envelope-v2'],
  ])('round-trips %s with associated data', async (_what, size, format) => {
    const plaintext = randomBytes(size);
    writeFileSync(shell.path('plain'), plaintext);
    const as = ['--as', 'payments', '--associated-data', 'order 17'];
    const sealed = await shell.run(['encrypt', 'k', 'plain', ...as, '--out', 'sealed', '--json']);
    expect(JSON.parse(sealed.out)).toMatchObject({ key: 'k', format, version: 1, log: LOG });
    const opened = await shell.run(['decrypt', 'k', 'sealed', ...as, '--out', 'opened']);
    expect(opened).toMatchObject({ code: 0, err: '' });
    expect(readFileSync(shell.path('opened')).equals(plaintext)).toBe(true);
    expect(statSync(shell.path('opened')).mode & 0o077).toBe(0);
  });

  it('encrypts nothing under associated data whose letters were lost to another encoding', async () => {
    const data = Buffer.from('tenant=René', 'latin1').toString();
    const run = await shell.run(['encrypt', 'k', '--as', 'payments', '--associated-data', data], {
      stdin: Buffer.from('a secret'),
    });
    expect(run).toMatchObject({ code: 2, out: '', err: expect.stringContaining('not valid UTF-8') });
  });

  it.each([100, 200_000])('exits 4 when decrypting %d bytes with the wrong associated data', async (size) => {
    await shell.run(['encrypt', 'k', '--as', 'payments', '--associated-data', 'a', '--out', 'sealed'], {
      stdin: randomBytes(size),
    });
    const run = await shell.run([
      'decrypt',
      'k',
      'sealed',
      '--as',
      'payments',
      '--associated-data',
      'b',
      '--out',
      'not-there',
    ]);
    expect(run.code).toBe(4);
    expect(run.err).toContain('error: CIPHERTEXT_REJECTED: the ciphertext was rejected');
    expect(existsSync(shell.path('not-there'))).toBe(false);
  });

  it('leaves the output untouched when the ciphertext is truncated', async () => {
    await shell.run(['encrypt', 'k', '--as', 'payments', '--out', 'sealed'], { stdin: randomBytes(200_000) });
    writeFileSync(shell.path('cut'), readFileSync(shell.path('sealed')).subarray(0, -1));
    writeFileSync(shell.path('target'), 'what was there');
    const before = readdirSync(shell.cwd);
    const run = await shell.run(['decrypt', 'k', 'cut', '--as', 'payments', '--out', 'target']);
    expect(run).toMatchObject({
      code: 4,
      err: 'error: the file is damaged, or was cut off at its frame 3\n',
    });
    expect(readFileSync(shell.path('target'), 'utf8')).toBe('what was there');
    expect(readdirSync(shell.cwd)).toEqual(before);
  });

  it('refuses to decrypt a wrapped data key as a standalone ciphertext', async () => {
    await shell.run(['encrypt', 'k', '--as', 'payments', '--out', 'sealed'], { stdin: randomBytes(70_000) });
    const sealed = readFileSync(shell.path('sealed'));
    writeFileSync(shell.path('wrapped'), sealed.subarray(25, 25 + sealed.readUInt32BE(21)));
    const run = await shell.run(['decrypt', 'k', 'wrapped', '--as', 'payments', '--out', 'key']);
    expect(run.code).toBe(4);
    expect(existsSync(shell.path('key'))).toBe(false);
  });

  it('refuses to write ciphertext to a terminal', async () => {
    const run = await shell.run(['encrypt', 'k', '--as', 'payments'], {
      stdin: Buffer.from('x'),
      isTTY: true,
    });
    expect(run).toMatchObject({ code: 2, out: '' });
  });

  it('round-trips through pipes', async () => {
    const sealed = await shell.run(['encrypt', 'k', '--as', 'payments'], { stdin: Buffer.alloc(100_000, 3) });
    const opened = await shell.run(['decrypt', 'k', '-', '--as', 'payments'], { stdin: sealed.stdout });
    expect(opened.stdout.equals(Buffer.alloc(100_000, 3))).toBe(true);
  });
});

describe('mac, random, public-key', () => {
  it('computes and verifies a MAC', async () => {
    const made = await shell.run(['mac', 'k', '--as', 'payments', '--out', 'body.mac'], {
      stdin: Buffer.from('body'),
    });
    expect(made.code).toBe(0);
    const argv = ['mac', 'k', '--as', 'payments', '--verify', 'body.mac'];
    expect(await shell.run(argv, { stdin: Buffer.from('body') })).toMatchObject({
      code: 0,
      out: 'valid, by k version 1\n',
    });
    expect(await shell.run(argv, { stdin: Buffer.from('other') })).toMatchObject({ code: 4 });
  });

  it('reports an empty MAC as a bad file, not as a forgery', async () => {
    writeFileSync(shell.path('empty.mac'), '');
    const argv = ['mac', 'k', '--as', 'payments', '--verify', 'empty.mac'];
    expect(await shell.run(argv, { stdin: Buffer.from('body') })).toMatchObject({
      code: 2,
      err: expect.stringContaining('`empty.mac` is empty'),
    });
  });

  it('prints random bytes unless they are written to a file', async () => {
    expect((await shell.run(['random', '4', '--as', 'payments', '--encoding', 'hex'])).out).toBe(
      '07070707\n',
    );
    const run = await shell.run(['random', '4', '--as', 'payments', '--out', 'secret', '--json']);
    expect(JSON.parse(run.out)).toEqual({ log: LOG });
    expect(statSync(shell.path('secret')).mode & 0o777).toBe(0o600);
  });

  it('prints a public key as PEM or JWK', async () => {
    expect((await shell.run(['public-key', 'k', '--as', 'payments'])).out).toBe('PEM\n');
    expect(
      JSON.parse((await shell.run(['public-key', 'k', '--as', 'payments', '--format', 'jwks'])).out),
    ).toEqual({ keys: [{ kty: 'EC' }] });
  });

  it("`public-key` prints all of a key's public keys with --all or as a JWKS, and refuses to print only one", async () => {
    let asked: object = {};
    shell.broker.answers.set('GetPublicKey', (request) => {
      asked = { ...request };
      return {
        pem: 'ONE\nTWO\n',
        jwk: '{"kid":"1"}',
        kid: '1',
        version: 1,
        algorithms: ['Ed25519'],
        otherJwks: ['{"kid":"2"}'],
      };
    });
    const run = (...args: string[]) => shell.run(['public-key', 'k', '--as', 'payments', ...args]);
    for (const form of [[], ['--format', 'jwk'], ['--json'], ['--key-version', '1']]) {
      const refused = await run(...form);
      expect(refused.code).toBe(1);
      expect(refused.out + refused.err).toMatch(/k@1 has 2 key pairs.*--format jwks/s);
      expect(refused.out).not.toContain('ONE');
    }
    expect(JSON.parse((await run('--json', '--all')).out)).toMatchObject({ otherJwks: [{ kid: '2' }] });
    expect(await run('--all')).toMatchObject({ out: 'ONE\nTWO\n', err: '' });
    expect(asked).toMatchObject({ all: true });
    asked = {};
    expect(JSON.parse((await run('--format', 'jwks')).out)).toEqual({ keys: [{ kid: '1' }, { kid: '2' }] });
    expect(asked).toMatchObject({ all: true });
    expect(await run('--format', 'jwk', '--all')).toMatchObject({
      code: 2,
      err: expect.stringContaining('jwks'),
    });
  });
});

describe('keys watch', () => {
  const key = (name: string, ...states: readonly string[]) => ({
    key: name,
    purpose: 'sign',
    versions: states.map((state, i) => ({
      version: i + 1,
      state,
      usedFrom: state === 'pre-activation' ? '2030-01-02T03:04:05.000Z' : '',
    })),
  });

  it('prints the initial state and then only changes', async () => {
    const news = [
      [key('a/jwt', 'active'), key('a/old', 'active')],
      [key('a/jwt', 'active', 'pre-activation'), key('a/old', 'active')],
      [key('a/jwt', 'deactivated', 'active')],
    ];
    const answer = () => {
      let at = 0;
      shell.broker.answers.set('WatchKeys', () => ({ cursor: `${at}`, keys: news[at++] }));
    };
    answer();
    const argv = ['keys', 'watch', 'a/jwt', 'a/old', 'a/none', '--as', 'payments'];
    expect(await shell.run([...argv, '--count', '6'])).toMatchObject({
      code: 0,
      out: `a/jwt version 1: active
a/old version 1: active
a/jwt version 2: pre-activation, active no earlier than 2030-01-02T03:04:05.000Z
a/old: no longer available to you
a/jwt version 1: deactivated
a/jwt version 2: active
`,
      err: 'a/none: no such key is available to you yet\n',
    });
    answer();
    const { out } = await shell.run([...argv, '--json', '--count', '4']);
    expect(
      out
        .trimEnd()
        .split('\n')
        .map((line) => JSON.parse(line))
        .map((one) => [one.key, one.versions.length]),
    ).toEqual([
      ['a/jwt', 1],
      ['a/old', 1],
      ['a/jwt', 2],
      ['a/old', 0],
    ]);
  });
});
