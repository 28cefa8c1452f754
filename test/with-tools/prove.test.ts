import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { existsSync } from 'node:fs';
import { cp, mkdir, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { signNote } from '../../broker/audit/publish/signers.ts';
import { openAuditLog } from '../../broker/audit/sequencer.ts';
import { leafHash } from '../../broker/audit/tlog/hash.ts';
import { formatKeyList } from '../../broker/audit/tlog/key-list.ts';
import { parseVerifierKey } from '../../broker/audit/tlog/note.ts';
import { parseTlogProof, verifyTlogProof } from '../../broker/audit/tlog/tlog-proof.ts';
import { FileStorage } from '../../broker/audit/write/file-storage.ts';
import { ecdsaFromDer, FACTS } from '../../broker/keys/algorithms.ts';
import { makeLogSigner } from '../fakes/audit/log-signer.ts';
import { type RunningInstance, runLastmile, startInstance } from '../fakes/instance/instance.ts';
import { operator, PAYMENTS, workload } from '../fakes/instance/instance-clients.ts';
import { endPolicyWith } from '../fakes/instance/instance-policy.ts';
import { copyLiveLog } from '../fakes/instance/live-files.ts';

/**
 * A third party with a signature, a copy of the audit log and its verifier keys can prove the signature's origin, using
 * only Python and OpenSSL.
 */

const PROVE = fileURLToPath(new URL('../../deploy/examples/python/prove.py', import.meta.url));
const PYTHON = existsSync('/usr/bin/python3') ? '/usr/bin/python3' : 'python3';
const RULES = `
  - id: signs-all-sorts
    workloads: ["${PAYMENTS}"]
    keys: ["proven/*"]
    operations: [sign]
  - id: builds-all-sorts
    workloads: ["${PAYMENTS}"]
    keys: ["built/*"]
    operations: [sign-jwt, sign-dsse, sign-certificate]
    certificate: { profiles: [root] }
certificateProfiles:
  - id: root
    issuer: self
    subject: { CN: Example root }
    validity: { max: 30d }
    keyUsage: [keyCertSign]
    ca: { pathLength: 0 }
`;
const MESSAGE = 'an order of 17 pieces\n';

let instance: RunningInstance;
let evidence: string;
const at = (name: string): string => join(evidence, name);

async function lastmile(...args: readonly string[]): Promise<string> {
  return await runLastmile([...args, '--instance', instance.directory]);
}

/** Runs prove.py as a third party would: with an empty environment, outside the repository. */
async function prove(...args: readonly string[]): Promise<{ code: number | null; out: string; err: string }> {
  const child = spawn(PYTHON, ['-I', PROVE, '--verifier-key', 'log.vkey', ...args], {
    cwd: evidence,
    env: { PATH: process.env['PATH'] },
    stdio: ['ignore', 'pipe', 'pipe'],
  });
  let [out, err] = ['', ''];
  child.stdout.setEncoding('utf8').on('data', (text: string) => {
    out += text;
  });
  child.stderr.setEncoding('utf8').on('data', (text: string) => {
    err += text;
  });
  const [code] = (await once(child, 'close')) as [number | null];
  return { code, out, err };
}

beforeAll(async () => {
  evidence = await mkdtemp(join(tmpdir(), 'lastmile-evidence-'));
  instance = await startInstance({
    prepare: (directory) => endPolicyWith(directory, RULES),
  });
  const admin = await operator(instance);
  try {
    for (const [key, algorithms] of [
      ['proven/p256', ['ES256']],
      ['proven/p384', ['ES384']],
      ['proven/p521', ['ES512']],
      ['proven/ed', ['Ed25519']],
      ['proven/rsa', ['RS256', 'PS256']],
      ['built/p256', ['ES256']],
      ['built/p384', ['ES384']],
    ] as const)
      await admin.admin('CreateKey', { key, purpose: 'sign', algorithms: [...algorithms] });
    // Rotate twice from the log's first key, which is Ed25519.
    await lastmile('audit', 'verifier-key', '--out', at('first.vkey'));
    for (const token of ['b', 'a'])
      await admin.admin('RotateLogKey', { token, algorithm: 'ES256', reason: 'old', overlapSeconds: 0 });
  } finally {
    admin.close();
  }
  await writeFile(at('message'), MESSAGE);
  await writeFile(at('claims'), '{"sub":"alice"}');
  const as = ['--as', 'payments'];
  for (const key of ['p256', 'p384', 'p521', 'ed']) {
    await lastmile('sign', `proven/${key}`, at('message'), '--out', at(`${key}.sig`), ...as);
    if (key !== 'ed')
      await lastmile('sign', `proven/${key}`, at('message'), '--der', '--out', at(`${key}.der`), ...as);
  }
  for (const algorithm of ['RS256', 'PS256'])
    await lastmile(
      'sign',
      'proven/rsa',
      at('message'),
      '--algorithm',
      algorithm,
      '--out',
      at(algorithm),
      ...as,
    );
  await lastmile('sign-jwt', 'built/p256', at('claims'), '--lifetime', '15m', '--out', at('jwt'), ...as);
  await lastmile(
    'sign-dsse',
    'built/p256',
    at('message'),
    '--payload-type',
    'text/plain',
    '--out',
    at('dsse'),
    ...as,
  );
  await lastmile('sign-certificate', 'built/p384', '--self', '--profile', 'root', '--out', at('crt'), ...as);
  // RSASSA-PKCS1-v1_5 is deterministic, so every token returns the same signature.
  for (let i = 0; i < 3; i++)
    await lastmile('sign', 'proven/rsa', at('message'), '--algorithm', 'RS256', '--out', at('again'), ...as);
  // Write enough entries to fill several entry bundles.
  const client = await workload(instance, 'payments');
  const message = Buffer.from(MESSAGE);
  await Promise.all(
    Array.from({ length: 600 }, () => client.sign({ key: 'proven/p256', algorithm: 'ES256', message })),
  );
  client.close();
  await lastmile('audit', 'verifier-key', '--out', at('log.vkey'), '--as', 'auditor');
  await lastmile('audit', 'checkpoint', '--out', at('checkpoint'), '--as', 'auditor');
  copyLiveLog(join(instance.directory, 'audit'), at('log'));
});

afterAll(async () => {
  await instance?.stop();
  await rm(evidence, { recursive: true, force: true });
});

describe('prove.py', () => {
  test.each([
    'p256.sig',
    'p256.der',
    'p384.sig',
    'p384.der',
    'p521.sig',
    'p521.der',
    'ed.sig',
    'RS256',
    'PS256',
  ])(
    'finds the audit entry for the signature in the file %s, and verifies it against a signed checkpoint',
    async (file) => {
      const { code, out, err } = await prove('--log', 'log', '--signature', file, '--message', 'message');
      expect([code, err]).toEqual([0, '']);
      expect(out).toMatch(new RegExp(`^for +${PAYMENTS}$`, 'm'));
      expect(out).toMatch(/^allowed by signs-all-sorts of policy sha256:[0-9a-f]{64}$/m);
      expect(out).toMatch(/^content +these 22 bytes$/m);
      expect(out).toMatch(/^checkpoint signed by the log's key/m);
    },
  );

  test.each([
    ['jwt', 'sign-jwt'],
    ['dsse', 'sign-dsse'],
    ['crt', 'sign-certificate'],
  ])('extracts the signed content from a %s', async (file, operation) => {
    const { code, out, err } = await prove('--log', 'log', '--signature', file);
    expect([code, err]).toEqual([0, '']);
    expect(out).toMatch(new RegExp(`by ${operation}$`, 'm'));
    expect(out).toMatch(/^content +these \d+ bytes$/m);
  });

  test('accepts base64, hex and malleated ECDSA signatures', async () => {
    const raw = await readFile(at('p256.sig'));
    for (const [file, algorithm] of [
      ['p256.sig', 'ES256'],
      ['p384.sig', 'ES384'],
      ['p521.sig', 'ES512'],
    ] as const) {
      const { order, bytes } = FACTS[algorithm].curve!;
      const signature = await readFile(at(file));
      const s = BigInt(`0x${signature.toString('hex', bytes)}`);
      const other = (order - s).toString(16).padStart(2 * bytes, '0');
      await writeFile(at('other'), Buffer.concat([signature.subarray(0, bytes), Buffer.from(other, 'hex')]));
      for (const form of [file, 'other'])
        expect(await prove('--log', 'log', '--signature', form)).toMatchObject({ code: 0, err: '' });
    }
    for (const form of [
      raw.toString('base64'),
      raw.toString('base64url'),
      `${raw.toString('hex')}\n`,
      (await readFile(at('p256.der'))).toString('base64'),
    ]) {
      await writeFile(at('form'), form);
      expect(await prove('--log', 'log', '--signature', 'form')).toMatchObject({ code: 0, err: '' });
    }
    expect(ecdsaFromDer(await readFile(at('p256.der')), 32)).toBeDefined();
  });

  test('lists every entry of a repeated deterministic signature', async () => {
    const { out } = await prove('--log', 'log', '--signature', 'again');
    expect(out.match(/the same signature was made again/g)).toHaveLength(3);
  });

  test("--proof writes a signature's audit entry and an inclusion proof that verifies with the log's public key", async () => {
    expect(await prove('--log', 'log', '--signature', 'jwt', '--proof', 'proof')).toMatchObject({ code: 0 });
    const keys = (await readFile(at('log.vkey'), 'utf8')).trim().split('\n').map(parseVerifierKey);
    const head = verifyTlogProof(
      parseTlogProof(await readFile(at('proof'), 'utf8')),
      await readFile(at('proof.entry')),
      keys,
    );
    expect(head.treeSize).toBeGreaterThan(0);
  });

  test.each(['{', '\n{', '{"'])(
    'treats a signature file as binary even if its first bytes are %j',
    async (prefix) => {
      await writeFile(at('binary'), Buffer.alloc(64, 0xff).fill(prefix, 0, prefix.length));
      expect(await prove('--log', 'log', '--signature', 'binary')).toMatchObject({
        code: 1,
        err: expect.stringContaining('is of this signature'),
      });
    },
  );

  test('rejects an unlogged signature and a different message', async () => {
    await writeFile(at('strange'), Buffer.alloc(64, 7));
    expect(await prove('--log', 'log', '--signature', 'strange')).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('is of this signature'),
    });
    await writeFile(at('another'), 'an order of 18 pieces\n');
    expect(await prove('--log', 'log', '--signature', 'p256.sig', '--message', 'another')).toMatchObject({
      code: 1,
      out: '',
      err: expect.stringContaining('another content'),
    });
  });

  test("verifies with only the audit log's first verifier key, by following the signed key rotations", async () => {
    const args = ['--signature', 'jwt', '--verifier-key', 'first.vkey', '--proof', 'followed'];
    expect(await prove('--log', 'log', ...args)).toMatchObject({ code: 0, err: '' });
    const first = parseVerifierKey((await readFile(at('first.vkey'), 'utf8')).trim());
    const proof = parseTlogProof(await readFile(at('followed'), 'utf8'));
    expect(verifyTlogProof(proof, await readFile(at('followed.entry')), [first]).origin).toBe(first.name);
  });

  // Exit code 1: the log verifies, but has no entry for this signature.
  test.each([
    ['the new key', 1, 'no entry'],
    ['the retired key', 4, 'retired'],
    ['a key that was only announced', 4, 'none of the verifier keys'],
    ['a key named by one that stays', 4, 'without retiring'],
    ['a key that named itself', 4, 'none of the verifier keys'],
    ['the new key of another history', 4, 'a key list was signed over'],
  ])(
    'accepts a checkpoint after an audit log key rotation only from the legitimate new key (signer: %s)',
    async (name, code, why) => {
      const [old, next] = [makeLogSigner('log.example'), makeLogSigner('log.example')];
      await mkdir(at(name));
      const log = await openAuditLog({
        storage: new FileStorage(at(name)),
        origin: 'log.example',
        indexPath: ':memory:',
        signer: name.includes('retired') ? old : next,
      });
      const rootHash = leafHash(name.includes('history') ? Buffer.of() : (await log.reader.getEntry(0))!);
      const text = formatKeyList({
        treeSize: 1,
        rootHash,
        ...(name.includes('announced')
          ? { key: old.verifierKey, next: next.verifierKey }
          : { key: next.verifierKey }),
        retired: /announced|stays/.test(name) ? [] : [old.verifierKey],
      });
      const list = await signNote(text, [name.includes('itself') ? next : old]);
      await log.append({
        kind: 'log',
        subject: 'lastmile',
        operation: 'log.key-list',
        decision: 'allow',
        detail: { list },
      });
      await log.close();
      await writeFile(at('old.vkey'), old.verifierKey);
      expect(await prove('--log', name, '--signature', 'jwt', '--verifier-key', 'old.vkey')).toMatchObject({
        code,
        err: expect.stringContaining(why),
      });
    },
  );

  test('rejects a tampered checkpoint, tile or entry bundle', async () => {
    const paths = await readdir(at('log'), { recursive: true });
    const bundles = paths.filter((path) => /^tile\/entries\/(\d{3}|\d{3}\.p\/\d+)$/.test(path));
    expect(bundles.length).toBeGreaterThan(2);
    for (const path of ['checkpoint', 'tile/0/000', ...bundles]) {
      await cp(at('log'), at('forged'), { recursive: true });
      const bytes = await readFile(join(at('forged'), path));
      // Corrupt the checkpoint's size, a hash on the inclusion path, or an entry's time.
      const where = path.startsWith('tile/entries')
        ? bytes.indexOf('"time":"20') + 10
        : path === 'checkpoint'
          ? bytes.indexOf('\n') + 1
          : 0;
      bytes[where]! ^= 1;
      await writeFile(join(at('forged'), path), bytes);
      // An intact entry is proven on its own. Proving absence verifies the whole log.
      const asked = path === 'tile/0/000' ? 'p256.sig' : 'strange';
      const { code, out } = await prove('--log', 'forged', '--signature', asked);
      expect([path, code, out]).toEqual([path, 4, '']);
      await rm(at('forged'), { recursive: true });
    }
  });

  test('reports an incomplete copy, an invalid verifier key and an unreadable signature', async () => {
    for (const path of ['checkpoint', 'tile/entries', 'tile/0']) {
      await cp(at('log'), at('partial'), { recursive: true });
      await rm(join(at('partial'), path), { recursive: true });
      expect(await prove('--log', 'partial', '--signature', 'jwt')).toMatchObject({ code: 5, out: '' });
      await rm(at('partial'), { recursive: true });
    }
    const [name] = (await readFile(at('log.vkey'), 'utf8')).split('+');
    const wrong = Buffer.concat([Buffer.of(1), Buffer.alloc(32, 9)]);
    await writeFile(at('other.vkey'), `${name}+00000000+${wrong.toString('base64')}\n`);
    expect((await prove('--log', 'log', '--signature', 'jwt', '--verifier-key', 'other.vkey')).code).toBe(2);
    await writeFile(at('broken'), '{"payload":');
    expect((await prove('--log', 'log', '--signature', 'broken')).code).toBe(2);
    expect((await prove('--log', 'log', '--signature', 'nowhere')).code).toBe(2);
  });
});
