import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import {
  API,
  callerOf,
  callFor,
  failureOf,
  KeyUseFixture,
  policyOf,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import type { TokenFault } from '../../../test/fakes/tokens/fake-token.ts';
import { sha256Text } from '../../keys/algorithms.ts';
import { parseCiphertext } from '../../keys/ciphertext.ts';
import { MAX_ENCRYPTIONS } from '../../keys/gcm-limits.ts';
import { EncryptionRows } from '../../state/tables/encryption-rows.ts';

const NONE = new Uint8Array();
const plaintext = Buffer.from('the plaintext');
const MOVER = `
version: 1
rules:
  - id: mover
    workloads: ["${API}"]
    keys: ["app/**"]
    operations: [re-encrypt]
`;
const REJECTED = { reason: 'CIPHERTEXT_REJECTED', message: 'ciphertext rejected', metadata: {} };

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

const encrypt = (key = 'app/box', associatedData: Uint8Array = NONE, bytes: Uint8Array = plaintext) =>
  fixture.keyUse.encryption.encrypt(callerOf(), callFor(), {
    key,
    version: 0,
    algorithm: '',
    plaintext: bytes,
    associatedData,
  });
const decrypt = (ciphertext: Uint8Array, associatedData: Uint8Array = NONE, key = 'app/box') =>
  fixture.keyUse.encryption.decrypt(callerOf(), callFor(), { key, ciphertext, associatedData });
const count = (kind: 'encrypt' | 'decrypt' | 'random'): number =>
  fixture.tokens.reduce((sum, token) => sum + token.count(kind), 0);

/** Injects `fault` into the first `times` encrypt or decrypt calls on any token. */
function failFirst(kind: 'encrypt' | 'decrypt', times: number, fault: TokenFault): void {
  let asked = 0;
  for (const token of fixture.tokens) {
    token.fault = (call) => (call.kind === kind && asked++ < times ? fault : undefined);
  }
}

describe('encryption and decryption', () => {
  it('round-trips on any token, but only with the same associated data', async () => {
    await fixture.create('app/box', 'A256GCM');
    const associatedData = Buffer.from('row 17');
    for (let i = 0; i < 4; i++) {
      const { ciphertext } = await encrypt('app/box', associatedData);
      expect(Buffer.from((await decrypt(ciphertext, associatedData)).plaintext)).toEqual(plaintext);
      for (const other of [NONE, Buffer.from('row 18')]) {
        expect(await failureOf(decrypt(ciphertext, other))).toMatchObject(REJECTED);
      }
    }
  });

  it('produces a different ciphertext each time', async () => {
    await fixture.create('app/box', 'A256GCM');
    const made = await Promise.all(Array.from({ length: 32 }, () => encrypt()));
    expect(new Set(made.map(({ ciphertext }) => Buffer.from(ciphertext).toString('hex'))).size).toBe(32);
  });

  it('returns the same error for every invalid ciphertext, and quarantines no token', async () => {
    await fixture.create('app/box', 'A256GCM');
    await fixture.create('app/other', 'A256GCM');
    const { ciphertext } = await encrypt();
    const flipped = Array.from({ length: ciphertext.length }, (_, at) => {
      const bad = Buffer.from(ciphertext);
      bad[at]! ^= 1;
      return bad;
    });
    const wrong = [
      ...flipped,
      ciphertext.subarray(0, -1),
      ciphertext.subarray(0, 20),
      Buffer.concat([ciphertext, ciphertext]),
      Buffer.from('not one of ours'),
      (await encrypt('app/other')).ciphertext,
    ];
    for (const bad of wrong) expect(await failureOf(decrypt(bad))).toMatchObject(REJECTED);
    expect(await failureOf(decrypt(ciphertext, NONE, 'app/other'))).toMatchObject(REJECTED);
    expect(fixture.tokens.map(({ state }) => state)).toEqual(['ready', 'ready']);
    expect(Buffer.from((await decrypt(ciphertext)).plaintext)).toEqual(plaintext);
  });

  it('tries a rejected ciphertext once on each token', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    fixture.forgetWhatWas();
    const bad = Buffer.from(ciphertext);
    bad[bad.length - 1]! ^= 1;
    await failureOf(decrypt(bad));
    // Each token also decrypts the canary.
    expect(fixture.tokens.map((token) => token.count('decrypt')).sort()).toEqual([2, 2]);
    const rejected = { outcome: 'failed', ckr: 'CKR_ENCRYPTED_DATA_INVALID' };
    expect(fixture.log.uses).toMatchObject([
      { reason: 'CIPHERTEXT_REJECTED', attempts: [rejected, rejected] },
    ]);
  });

  it('rejects a malformed ciphertext without calling a token', async () => {
    await fixture.create('app/box', 'A256GCM');
    await failureOf(decrypt(Buffer.from('not one of ours')));
    expect(count('decrypt')).toBe(0);
  });
});

describe('checks before a ciphertext is released', () => {
  it('decrypts the result on another session with the same associated data', async () => {
    await fixture.create('app/box', 'A256GCM', { tokens: ['one'] });
    const encrypted = vi.spyOn(fixture.token, 'encrypt');
    const opened = vi.spyOn(fixture.token, 'decrypt');
    await encrypt('app/box', Buffer.from('row 17'));
    const made = await encrypted.mock.results[0]!.value;
    expect(opened).toHaveBeenCalledTimes(1);
    expect(opened.mock.calls[0]![0]).toMatchObject({
      iv: made.iv,
      sealed: made.sealed,
      notSession: made.session,
      associatedData: encrypted.mock.calls[0]![2],
    });
  });

  it.each([
    [
      'wrong bytes from the encryption',
      'encrypt',
      'wrong-bytes',
      'does not decrypt to its plaintext',
      'mismatch failed mismatch ok',
    ],
    [
      'wrong bytes from the decryption check',
      'decrypt',
      'wrong-bytes',
      'two decryptions of one ciphertext',
      'ok mismatch ok ok',
    ],
    ['an IV of zeros', 'encrypt', 'zero-iv', 'an IV of app/box#1', 'mismatch ok'],
    ['an IV of the wrong length', 'encrypt', 'short-iv', 'an IV of app/box#1', 'mismatch ok'],
  ] as const)(
    'quarantines the token and still answers on %s',
    async (_what, kind, fault, finding, outcomes) => {
      await fixture.create('app/box', 'A256GCM');
      failFirst(kind, 1, fault);
      const { ciphertext } = await encrypt();
      expect(Buffer.from((await decrypt(ciphertext)).plaintext)).toEqual(plaintext);
      expect(fixture.log.uses[0]!.attempts!.map(({ outcome }) => outcome)).toEqual(outcomes.split(' '));
      const [liar] = fixture.tokens.filter(({ findings }) => findings.length > 0);
      expect(liar!.findings[0]).toContain(finding);
      expect(liar!.state).toBe('blocked');
      expect(fixture.log.of('token')).toHaveLength(1);
    },
  );

  it('quarantines a token that repeats an IV', async () => {
    await fixture.create('app/box', 'A256GCM', { tokens: ['one'] });
    await encrypt();
    failFirst('encrypt', 1, 'repeat-iv');
    const failure = await failureOf(encrypt());
    expect(failure.performed).not.toBe('no');
    expect(fixture.token.state).toBe('blocked');
    expect(fixture.log.uses[1]!.output).toBeUndefined();
  });

  it('releases nothing if both tokens return wrong bytes', async () => {
    await fixture.create('app/box', 'A256GCM');
    failFirst('encrypt', 2, 'wrong-bytes');
    expect(await failureOf(encrypt())).toMatchObject({ reason: 'INTERNAL', performed: 'yes' });
    expect(fixture.tokens.map(({ state }) => state)).toEqual(['blocked', 'blocked']);
  });
});

describe('the AES-GCM encryption counter', () => {
  it('durably counts each attempt before calling a token', async () => {
    await fixture.create('app/box', 'A256GCM');
    const take = vi.spyOn(fixture.encryptions, 'take');
    const takenWhenAsked: number[] = [];
    for (const token of fixture.tokens) {
      token.fault = ({ kind }) => {
        if (kind !== 'encrypt') return undefined;
        takenWhenAsked.push(take.mock.calls.length);
        expect(new EncryptionRows(fixture.store).reserved('app/box', 1)).toBeGreaterThan(0);
        return { reason: 'SESSION_LOST', performed: 'no' };
      };
    }
    await failureOf(encrypt());
    expect(takenWhenAsked).toEqual([1, 2]);
  });

  it('a key that has reached its maximum number of encryptions refuses to encrypt but still decrypts', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    new EncryptionRows(fixture.store).reserve('app/full', 1, MAX_ENCRYPTIONS, MAX_ENCRYPTIONS);
    const version = fixture.catalog.find('app/box', 1)!;
    vi.spyOn(fixture.catalog, 'find').mockReturnValue({ ...version, name: 'app/full' });
    fixture.forgetWhatWas();
    expect(await failureOf(encrypt('app/full'))).toMatchObject({ reason: 'KEY_UNUSABLE', performed: 'no' });
    expect(count('encrypt')).toBe(0);
    vi.restoreAllMocks();
    expect(Buffer.from((await decrypt(ciphertext)).plaintext)).toEqual(plaintext);
  });

  it("calls no token if the counter's store fails", async () => {
    await fixture.create('app/box', 'A256GCM');
    vi.spyOn(fixture.encryptions, 'take').mockImplementation(() => {
      throw new Error('disk full');
    });
    const failure = await failureOf(encrypt());
    expect(failure).toMatchObject({ reason: 'INTERNAL', message: 'internal error' });
    expect(count('encrypt')).toBe(0);
  });
});

describe('a data key', () => {
  const generate = (length: number, associatedData: Uint8Array = NONE) =>
    fixture.keyUse.encryption.generateDataKey(callerOf(), callFor(), {
      key: 'app/box',
      version: 0,
      length,
      associatedData,
    });

  it.each([
    [0, 32],
    [16, 16],
    [24, 24],
    [48, 48],
    [64, 64],
  ])(
    'a request for length %i returns %i token-generated bytes that Decrypt can unwrap',
    async (asked, length) => {
      await fixture.create('app/box', 'A256GCM');
      const { plaintext: key, wrapped } = await generate(asked, Buffer.from('file'));
      expect(key).toHaveLength(length);
      expect(count('random')).toBe(1);
      expect(Buffer.from((await decrypt(wrapped, Buffer.from('file'))).plaintext)).toEqual(Buffer.from(key));
    },
  );

  it('generates a different key each time', async () => {
    await fixture.create('app/box', 'A256GCM');
    const keys = await Promise.all(Array.from({ length: 8 }, () => generate(32)));
    expect(new Set(keys.map((made) => Buffer.from(made.plaintext).toString('hex'))).size).toBe(8);
  });
});

describe('RSA-OAEP-256', () => {
  it('encrypts in software, checks the result by decrypting it on the token, and rejects associated data and oversized plaintext', async () => {
    await fixture.create('app/box', 'RSA-OAEP-256', { tokens: ['one'] });
    const { ciphertext } = await encrypt();
    expect(fixture.token.count('encrypt')).toBe(0);
    expect(fixture.token.count('decrypt')).toBe(1);
    expect(Buffer.from((await decrypt(ciphertext)).plaintext)).toEqual(plaintext);
    expect((await failureOf(encrypt('app/box', Buffer.from('x')))).reason).toBe('REQUEST_INVALID');
    expect((await failureOf(encrypt('app/box', NONE, Buffer.alloc(191)))).message).toContain(
      'at most 190 bytes',
    );
    await encrypt('app/box', NONE, Buffer.alloc(190, 1));
    expect(await failureOf(decrypt(ciphertext, Buffer.from('x')))).toMatchObject(REJECTED);
    failFirst('decrypt', 1, 'wrong-bytes');
    expect((await failureOf(encrypt())).performed).not.toBe('no');
    expect(fixture.token.state).toBe('blocked');
  });

  it('rejects a block that is shorter than the modulus, without a token call', async () => {
    await fixture.create('app/box', 'RSA-OAEP-256', { tokens: ['one'] });
    const { ciphertext } = await encrypt();
    const short = Buffer.concat([ciphertext.subarray(0, -256), ciphertext.subarray(-255)]);
    const calls = fixture.tokens[0].calls.length;
    expect(await failureOf(decrypt(short))).toMatchObject(REJECTED);
    expect(fixture.tokens[0].calls).toHaveLength(calls);
  });
});

describe('re-encryption', () => {
  const reEncrypt = (ciphertext: Uint8Array, associatedData: Uint8Array = NONE) =>
    fixture.keyUse.encryption.reEncrypt(callerOf(), callFor(), {
      key: 'app/box',
      ciphertext,
      associatedData,
    });
  const versionOf = (ciphertext: Uint8Array): number | undefined => parseCiphertext(ciphertext)?.version;
  /** Activates a new version and deactivates the previous one. */
  async function rotate(): Promise<void> {
    const before = fixture.catalog.find('app/box', 0)!;
    const next = await fixture.administration.prepareNext('app/box', []);
    await fixture.catalog.changeStates([next], 'active');
    await fixture.catalog.changeStates([before], 'deactivated');
  }

  it('discards only a ciphertext that decrypts, and encrypts nothing', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    const discard = (associatedData: Uint8Array) =>
      fixture.keyUse.encryption.reEncrypt(callerOf(), callFor(), {
        key: 'app/box',
        ciphertext,
        associatedData,
        discard: true,
      });
    const encryptions = count('encrypt');
    expect(await failureOf(discard(Buffer.from('wrong')))).toMatchObject(REJECTED);
    expect(await discard(NONE)).toMatchObject({ ciphertext: NONE, version: 1 });
    expect(count('encrypt')).toBe(encryptions);
    expect(fixture.log.uses.filter(({ detail }) => detail?.['discarded'])).toMatchObject([
      { operation: 're-encrypt', input: { sha256: sha256Text(ciphertext) }, inputs: { pinned: 1 } },
    ]);
  });

  /** Runs `happens` right after the first decryption. */
  function onceOpened(happens: () => unknown): void {
    let isFirst = true;
    for (const token of fixture.tokens) {
      const { decrypt: open } = token;
      token.decrypt = async (...asked) => {
        const opened = await open.apply(token, asked);
        if (isFirst) {
          isFirst = false;
          await happens();
        }
        return opened;
      };
    }
  }

  it('moves a ciphertext to the active version, with one audit entry for both steps', async () => {
    await fixture.create('app/box', 'A256GCM');
    const associatedData = Buffer.from('row 17');
    const { ciphertext } = await encrypt('app/box', associatedData);
    await rotate();
    fixture.forgetWhatWas();
    const done = await reEncrypt(ciphertext, associatedData);
    expect(done).toEqual({ ciphertext: expect.any(Uint8Array), version: 2, leafIndex: expect.any(Number) });
    expect(versionOf(done.ciphertext)).toBe(2);
    expect(fixture.log.entries).toMatchObject([
      {
        operation: 're-encrypt',
        version: 2,
        inputs: { pinned: 1 },
        input: { kind: 'ciphertext', sha256: sha256Text(ciphertext) },
        output: { kind: 'ciphertext', sha256: sha256Text(done.ciphertext) },
        attempts: [
          { outcome: 'ok' },
          { outcome: 'ok', calls: 1 },
          { outcome: 'ok', calls: 1, confirms: true },
        ],
        performed: 'yes',
      },
    ]);
    const opened = await decrypt(done.ciphertext, associatedData);
    expect(Buffer.from(opened.plaintext)).toEqual(plaintext);
    expect(await failureOf(decrypt(done.ciphertext))).toMatchObject(REJECTED);
  });

  it('moves a value from RSA to AES, but not a data key, which would lack its label', async () => {
    await fixture.create('app/box', 'RSA-OAEP-256');
    const { ciphertext } = await encrypt();
    const aes = await fixture.create('app/other', 'A256GCM');
    const { find } = fixture.catalog;
    vi.spyOn(fixture.catalog, 'find').mockImplementation((name, version) =>
      version === 0 ? aes : find.call(fixture.catalog, name, version),
    );
    const request = { key: 'app/box', ciphertext, associatedData: NONE, dataKey: true };
    expect(
      await failureOf(fixture.keyUse.encryption.reEncrypt(callerOf(), callFor(), request)),
    ).toMatchObject({
      reason: 'KEY_UNUSABLE',
      metadata: { cause: 'data-key-exposed' },
    });
    expect(count('decrypt')).toBe(0);
    expect(parseCiphertext((await reEncrypt(ciphertext)).ciphertext)?.algorithm).toBe('A256GCM');
  });

  describe('of a data key after a theft', () => {
    const EXPOSED = { reason: 'KEY_UNUSABLE', metadata: { cause: 'data-key-exposed' } };
    const LABEL = Buffer.from('lastmile-envelope-v4\0');
    const send = (ciphertext: Uint8Array, associatedData: Uint8Array, more = {}) =>
      fixture.keyUse.encryption.reEncrypt(callerOf(), callFor(), {
        key: 'app/box',
        ciphertext,
        associatedData,
        ...more,
      });
    const wrap = async (label: Uint8Array = LABEL) => (await encrypt('app/box', label)).ciphertext;

    /** Ends in a later millisecond than the report, as generating a key on a real token does. */
    async function compromise(version: number, key = 'app/box'): Promise<void> {
      const stolen = fixture.catalog.find(key, version)!;
      const { compromisedAt } = await fixture.catalog.restrict(stolen, 'compromised-decrypts');
      await vi.waitUntil(() => Date.now() > Date.parse(compromisedAt), { interval: 1 });
    }

    it.each([
      ['the label of version 1', 'A256GCM', 'lastmile-envelope-v1\0row 7', {}],
      ['the label of version 2', 'A256GCM', 'lastmile-envelope-v2\0', {}],
      ['the label of version 4', 'A256GCM', 'lastmile-envelope-v4\0', {}],
      ['a new context', 'A256GCM', LABEL, { addEncryptionContext: true, encryptionContext: { a: 'b' } }],
      ['`data_key` under AES', 'A256GCM', '', { dataKey: true }],
      ['`data_key` under RSA', 'RSA-OAEP-256', '', { dataKey: true }],
    ])('is refused before any token call, with %s', async (_, algorithm, text, more) => {
      await fixture.create('app/box', algorithm);
      const label = Buffer.from(text);
      const wrapped = await wrap(label);
      await rotate();
      await compromise(1);
      fixture.forgetWhatWas();
      const refusal = await failureOf(send(wrapped, label, more));
      expect(refusal).toMatchObject({ ...EXPOSED, performed: 'no' });
      expect(refusal.message).toContain('`lastmile re-encrypt DIRECTORY --key app/box --new-data-key`');
      expect(count('decrypt')).toBe(0);
      expect(await send(wrapped, label, { ...more, discard: true })).toMatchObject({ ciphertext: NONE });
    });

    it('is refused from every version that existed at the report, and from no later one', async () => {
      await fixture.create('app/box', 'A256GCM');
      const other = await wrap(NONE);
      const copies = [await wrap()];
      for (const version of [2, 3]) {
        await rotate();
        copies.push((await send(copies[version - 2], LABEL)).ciphertext);
      }
      await compromise(2);
      await rotate();
      for (const copy of copies) expect(await failureOf(send(copy, LABEL))).toMatchObject(EXPOSED);
      expect(await send(other, NONE)).toMatchObject({ version: 4 });
      const fresh = await wrap();
      await rotate();
      expect(await send(fresh, LABEL)).toMatchObject({ version: 5 });
      // Ending `--still-decrypt` is no new theft, and destroying the stolen version does not make the thief forget.
      await fixture.catalog.restrict(fixture.catalog.find('app/box', 2)!, 'compromised');
      await fixture.catalog.changeStates([fixture.catalog.find('app/box', 2)!], 'destroyed');
      expect(await send(fresh, LABEL)).toMatchObject({ version: 5 });
      expect(await failureOf(send(copies[2], LABEL))).toMatchObject(EXPOSED);
    });

    it('is refused if the theft is reported between decryption and encryption', async () => {
      await fixture.create('app/box', 'A256GCM');
      await rotate();
      const wrapped = await wrap();
      onceOpened(() => compromise(1).then(rotate));
      expect(await failureOf(send(wrapped, LABEL))).toMatchObject(EXPOSED);
    });

    it('is refused if a clock that is behind dates the report', async () => {
      await fixture.create('app/box', 'A256GCM');
      await rotate();
      const wrapped = await wrap();
      vi.useFakeTimers({ toFake: ['Date'], now: Date.now() - 86_400_000 });
      await fixture.catalog
        .restrict(fixture.catalog.find('app/box', 1)!, 'compromised')
        .finally(() => vi.useRealTimers());
      expect(await failureOf(send(wrapped, LABEL))).toMatchObject(EXPOSED);
    });

    it('is refused if the key pair is compromised under another name', async () => {
      const { objects } = await fixture.create('app/box', 'RSA-OAEP-256');
      const wrapped = await wrap(NONE);
      await rotate();
      fixture.catalog.compromised.note(objects, new Date().toISOString());
      expect(await failureOf(send(wrapped, NONE, { dataKey: true }))).toMatchObject(EXPOSED);
    });
  });

  it('encrypts with the new key version if the key rotates between decryption and encryption', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    await rotate();
    onceOpened(rotate);
    expect(versionOf((await reEncrypt(ciphertext)).ciphertext)).toBe(3);
  });

  it('does not apply rate limits a second time if the policy changes between decryption and encryption', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    // This fixture cannot count limits, so a second charge would be refused.
    const limited = MOVER.replace(
      'operations',
      'limits: [{ max: 1, per: 1h, by: workload }]\n    operations',
    );
    onceOpened(() => {
      fixture.policy = policyOf(limited, 'sha256:second');
    });
    expect(versionOf((await reEncrypt(ciphertext)).ciphertext)).toBe(1);
    expect(await failureOf(reEncrypt(ciphertext))).toMatchObject({ reason: 'BUSY' });
  });

  it('audits a failed encryption step, and does not decrypt if no version is active', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    failFirst('encrypt', 2, { reason: 'TOKEN_UNREACHABLE', performed: 'unknown' });
    fixture.forgetWhatWas();
    expect(await failureOf(reEncrypt(ciphertext))).toMatchObject({ reason: 'TOKEN_UNREACHABLE' });
    expect(fixture.log.entries).toMatchObject([
      { operation: 're-encrypt', reason: 'TOKEN_UNREACHABLE', attempts: [{}, {}, {}] },
    ]);
    await fixture.catalog.changeStates([fixture.catalog.find('app/box', 1)!], 'deactivated');
    fixture.forgetWhatWas();
    expect(await failureOf(reEncrypt(ciphertext))).toMatchObject({ reason: 'KEY_UNUSABLE' });
    expect(count('decrypt')).toBe(0);
  });

  it('returns the same error for every invalid input', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    const bad = Buffer.from(ciphertext);
    bad[bad.length - 1]! ^= 1;
    for (const wrong of [bad, ciphertext.subarray(0, 20), Buffer.from('not one of ours')])
      expect(await failureOf(reEncrypt(wrong))).toMatchObject(REJECTED);
    expect(await failureOf(reEncrypt(ciphertext, Buffer.from('row 18')))).toMatchObject(REJECTED);
  });

  it("re-encrypting with a key does not make that key's next rotation wait for the caller", async () => {
    await fixture.create('app/box', 'A256GCM');
    await reEncrypt((await encrypt()).ciphertext);
    expect(fixture.consumers.of('app/box').consumers).toMatchObject([{ versions: [1], lookedAt: 0 }]);
  });

  it('the re-encrypt permission grants neither decrypt nor encrypt', async () => {
    await fixture.create('app/box', 'A256GCM');
    const { ciphertext } = await encrypt();
    fixture.policy = policyOf(MOVER);
    expect(versionOf((await reEncrypt(ciphertext)).ciphertext)).toBe(1);
    expect(await failureOf(decrypt(ciphertext))).toMatchObject({ reason: 'POLICY_DENIED' });
    expect(await failureOf(encrypt())).toMatchObject({ reason: 'POLICY_DENIED' });
  });
});
