// @module-tag acceptance
// @module-tag from-sources

import { createHash } from 'node:crypto';
import { readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { LastmileClient } from '../../../broker/client/client.ts';
import type { ControlClient } from '../../../broker/client/control-client.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import {
  type Entry,
  fingerprint,
  operator,
  PAYMENTS,
  query,
  refusal,
  workload,
} from '../../fakes/instance/instance-clients.ts';
import { eachLiveFile } from '../../fakes/instance/live-files.ts';

/** The fields that each key use adds to the audit log, and the secrets that it never does. */

const message = Buffer.from('an order of 17 pieces');
const plaintext = Buffer.from('4111 1111 1111 1111, 12/29');

let instance: RunningInstance;
let admin: ControlClient;
let client: LastmileClient;

beforeAll(async () => {
  instance = await startInstance();
  admin = await operator(instance);
  client = await workload(instance, 'payments');
});

afterAll(async () => {
  client?.close();
  admin?.close();
  await instance?.stop();
});

const sha256 = (...parts: Uint8Array[]): Buffer => createHash('sha256').update(Buffer.concat(parts)).digest();
const digest = (bytes: Uint8Array): string => sha256(bytes).toString('base64url');

async function entryAt(leafIndex: number): Promise<Entry & Record<string, unknown>> {
  const { entry } = await admin.audit('GetEntry', { leafIndex });
  return JSON.parse(Buffer.from(entry!.entry).toString('utf8')) as Entry & Record<string, unknown>;
}

const P256_ORDER = 0xffffffff00000000ffffffffffffffffbce6faada7179e84f3b9cac2fc632551n;

/** Normalises an ECDSA signature to its low-s form. */
function normalised(signature: Uint8Array): { readonly bytes: Buffer; readonly wasHigh: boolean } {
  const s = BigInt(`0x${Buffer.from(signature.subarray(32)).toString('hex')}`);
  const wasHigh = s > P256_ORDER / 2n;
  const low = (wasHigh ? P256_ORDER - s : s).toString(16).padStart(64, '0');
  return { bytes: Buffer.concat([signature.subarray(0, 32), Buffer.from(low, 'hex')]), wasHigh };
}

describe('key-use audit entries', () => {
  it("records a signature's caller, key, rule, runtime manifest and digests", async () => {
    const { signature, log } = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', message });
    const entry = await entryAt(log.leafIndex);
    expect(entry).toMatchObject({
      v: 1,
      leaf: log.leafIndex,
      kind: 'key-use',
      subject: PAYMENTS,
      credential: fingerprint(instance, 'payments'),
      peer: expect.stringMatching(/^127\.0\.0\.1:\d+$/),
      operation: 'sign',
      key: 'payments/jwt',
      version: 1,
      algorithm: 'ES256',
      decision: 'allow',
      rule: 'payments-signs',
      performed: 'yes',
      latencyMicros: expect.any(Number),
      policy: `sha256:${createHash('sha256')
        .update(readFileSync(join(instance.directory, 'policy.yaml')))
        .digest('hex')}`,
      input: { kind: 'message', bytes: message.length, sha256: digest(message) },
      output: { kind: 'signature', bytes: 64, sha256: digest(normalised(signature).bytes) },
      attempts: [{ outcome: 'ok', performed: 'yes' }],
    });
    expect(entry.salt).toMatch(/^[\w-]{22}$/);
    const generation = await entryAt(entry.generation as number);
    expect(generation).toMatchObject({
      kind: 'software-generation',
      subject: 'lastmile',
      operation: 'start',
    });
    expect(generation.detail).toMatchObject({
      build: expect.stringMatching(/^[0-9a-f]{64}$/),
      node: process.version,
      tokens: [
        { name: 'a', mode: 'software token' },
        { name: 'b', mode: 'software token' },
      ],
    });
  });

  it("records the digest of an ECDSA signature's low-s form", async () => {
    let high = 0;
    const signed = await Promise.all(
      Array.from({ length: 32 }, () => client.sign({ key: 'payments/jwt', algorithm: 'ES256', message })),
    );
    for (const { signature, log } of signed) {
      const { bytes, wasHigh } = normalised(signature);
      if (wasHigh) high++;
      expect((await entryAt(log.leafIndex)).output!.sha256).toBe(digest(bytes));
    }
    // About half of the returned signatures are high-s, because they are not normalised.
    expect(high).toBeGreaterThan(0);
  });

  it('records a caller-supplied digest without rehashing it', async () => {
    const given = sha256(message);
    const { log } = await client.sign({ key: 'payments/jwt', algorithm: 'ES256', digest: given });
    expect((await entryAt(log.leafIndex)).input).toEqual({
      kind: 'digest',
      bytes: 32,
      sha256: given.toString('base64url'),
    });
  });

  it("records a ciphertext's digest, but only a plaintext's length", async () => {
    const sealed = await client.encrypt({ key: 'payments/data', plaintext });
    const ciphertext = {
      kind: 'ciphertext',
      bytes: sealed.ciphertext.length,
      sha256: digest(sealed.ciphertext),
    };
    const clear = { kind: 'plaintext', bytes: plaintext.length };
    const encrypted = await entryAt(sealed.log.leafIndex);
    expect({ input: encrypted.input, output: encrypted.output }).toEqual({
      input: clear,
      output: ciphertext,
    });
    const opened = await client.decrypt({ key: 'payments/data', ciphertext: sealed.ciphertext });
    const decrypted = await entryAt(opened.log.leafIndex);
    expect({ input: decrypted.input, output: decrypted.output }).toEqual({
      input: ciphertext,
      output: clear,
    });
  });

  it('records only the lengths of MACs, data keys and random bytes', async () => {
    const { mac, log } = await client.mac({ key: 'payments/webhook', message });
    const made = await entryAt(log.leafIndex);
    expect({ input: made.input, output: made.output }).toEqual({
      input: { kind: 'message', bytes: message.length },
      output: { kind: 'mac', bytes: 32 },
    });
    const checked = await client.verifyMac({ key: 'payments/webhook', message, mac });
    const verified = await entryAt(checked.log.leafIndex);
    expect(verified.input).toEqual({ kind: 'message', bytes: message.length });
    expect(verified).not.toHaveProperty('output');
    const key = await client.generateDataKey({ key: 'payments/data' });
    const wrapped = await entryAt(key.log.leafIndex);
    expect({ input: wrapped.input, output: wrapped.output }).toEqual({
      input: { kind: 'data-key', bytes: 32 },
      output: { kind: 'ciphertext', bytes: key.wrapped.length, sha256: digest(key.wrapped) },
    });
    const random = await client.generateRandom(24);
    const drawn = await entryAt(random.log.leafIndex);
    expect(drawn.output).toEqual({ kind: 'random', bytes: 24 });
    expect(drawn).not.toHaveProperty('input');
  });

  it('records a denial with its reason and performed=no', async () => {
    await refusal(client.sign({ key: 'billing/invoices', algorithm: 'ES256', message }));
    const [bytes] = await query(admin, { workload: PAYMENTS, decision: 'deny', limit: 1 });
    expect(JSON.parse(bytes!.toString())).toMatchObject({
      kind: 'key-use',
      operation: 'sign',
      key: 'billing/invoices',
      decision: 'deny',
      reason: 'POLICY_DENIED',
      performed: 'no',
    });
  });

  it('repeated denials produce one audit entry, whether the key does not exist or belongs to another workload', async () => {
    const count = async (key: string): Promise<number> => {
      for (let i = 0; i < 3; i++) await refusal(client.sign({ key, algorithm: 'ES256', message }));
      return (await query(admin, { workload: PAYMENTS, key })).length;
    };
    expect(await count('billing/ledger')).toBe(1);
    expect(await count('nobody/none')).toBe(1);
    expect(await count('payments/none')).toBe(1);
  });
});

describe('secrets', () => {
  it('no secret appears in the audit log, state or output, in any encoding', async () => {
    const associatedData = Buffer.from('associated data of the record');
    const { ciphertext } = await client.encrypt({ key: 'payments/data', plaintext, associatedData });
    await client.decrypt({ key: 'payments/data', ciphertext, associatedData });
    const { mac } = await client.mac({ key: 'payments/webhook', message: plaintext });
    const dataKey = await client.generateDataKey({ key: 'payments/data' });
    const { random } = await client.generateRandom(32);
    // A refusal must describe the problem without quoting the input.
    await refusal(client.sign({ key: 'payments/jwt', algorithm: 'ES256', digest: plaintext }));
    await refusal(client.encrypt({ key: 'payments/jwt', plaintext }));
    await admin.audit('GetCheckpoint', { fresh: true });
    const pins = ['a', 'b'].flatMap((token) =>
      ['pin', 'so-pin'].map((name) =>
        readFileSync(join(instance.directory, 'secrets', `token-${token}.${name}`)),
      ),
    );
    const secrets = [plaintext, associatedData, mac, dataKey.plaintext, random, message, ...pins];
    const files = ['audit', 'state'].flatMap((name) =>
      eachLiveFile(join(instance.directory, name), (path) =>
        statSync(path).isFile() ? [readFileSync(path)] : [],
      ).flat(),
    );
    expect(files.length).toBeGreaterThan(3);
    const written = [...files, Buffer.from(instance.output())];
    const found: string[] = [];
    for (const [i, secret] of secrets.entries()) {
      // A digest would reveal a card number. Only the signed message's digest is expected.
      const forms = formsOf(Buffer.from(secret));
      if (i !== 5) forms.push(...formsOf(sha256(Buffer.from(secret))));
      for (const form of forms)
        if (written.some((bytes) => bytes.includes(form))) found.push(`${i}: ${form.toString('latin1')}`);
    }
    expect(found).toEqual([]);
    // Positive control: the search finds a digest that is logged.
    const isThere = (bytes: Uint8Array) =>
      formsOf(sha256(bytes)).some((form) => written.some((file) => file.includes(form)));
    expect(isThere(ciphertext)).toBe(true);
  });

  function formsOf(bytes: Buffer): Buffer[] {
    return [
      bytes,
      ...(['hex', 'base64', 'base64url'] as const).map((encoding) =>
        // The last characters of an encoding depend on what follows.
        Buffer.from(bytes.toString(encoding).replace(/=+$/, '')),
      ),
    ];
  }
});
