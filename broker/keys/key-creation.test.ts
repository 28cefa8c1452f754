// @module-tag heavy

import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { needsKeyPerToken } from '../../hsm-adapters/algorithms.ts';
import { callerOf, callFor, failureOf, KeyUseFixture } from '../../test/fakes/key-use/key-use-fixture.ts';
import type { CallKind, TokenFault } from '../../test/fakes/tokens/fake-token.ts';
import { AuditError } from '../audit/entry/entry.ts';
import { Failure } from '../common/errors/failure.ts';
import { KeyRows } from '../state/tables/key-rows.ts';
import { FACTS } from './algorithms.ts';
import type { CreateKeyOptions } from './new-key-request.ts';
import { withdrawals } from './public-key-entries.ts';

let fixture: KeyUseFixture;
beforeEach(() => {
  fixture = new KeyUseFixture();
});
afterEach(async () => {
  vi.restoreAllMocks();
  await fixture.close();
});

const create = (more: Partial<CreateKeyOptions> = {}) =>
  fixture.administration.create({
    key: 'app/k',
    purpose: '',
    algorithms: ['ES256'],
    tokens: [],
    modulusBits: 0,
    verify: '',
    ...more,
  });

/** Asserts that no key, object, transport or binding remains, and that the name is free. */
async function nothingIsLeft(): Promise<void> {
  expect(fixture.catalog.all()).toEqual([]);
  for (const token of fixture.tokens) {
    expect(token.objects).toEqual([]);
    expect(token.openTransports).toBe(0);
    expect(fixture.keys.report(token)).toEqual({ proven: [], unusable: new Map() });
    token.fault = () => undefined;
  }
  expect(fixture.keys.bindings('app/k#1')).toEqual([]);
  expect((await create()).id).toBe('app/k#1');
}

it("a failed creation withdraws the public key that its self-tests logged under the version's number", async () => {
  vi.spyOn(fixture.catalog, 'add').mockRejectedValueOnce(new Error('disk full'));
  await expect(create()).rejects.toThrow();
  const entries = fixture.log.of('key-proof');
  const withdrawn = entries.filter(({ decision }) => decision === 'deny');
  expect(withdrawn.map(({ detail }) => detail)).toEqual(
    entries.slice(0, 2).map(({ detail: { token, publicKeySha256 } }) => ({ token, publicKeySha256 })),
  );
  const stored = await create();
  expect(withdrawals(stored, stored)).toEqual([]);
});

it('a creation that may have been stored withdraws no public key', async () => {
  const lost = new Failure('STATE_UNAVAILABLE', 'the response was lost', { performed: 'unknown' });
  vi.spyOn(fixture.catalog, 'add').mockRejectedValueOnce(lost);
  await expect(create()).rejects.toMatchObject({ performed: 'unknown' });
  expect(fixture.log.of('key-proof').map(({ decision }) => decision)).toEqual(['allow', 'allow']);
});

describe('successful key creation', () => {
  it.each(['ES256', 'ES512', 'Ed25519', 'ML-DSA-65', 'PS256', 'HS384', 'A256GCM'] as const)(
    'creates %s on every named token, and self-tests it before storing it in the catalog',
    async (algorithm) => {
      const add = vi.spyOn(fixture.catalog, 'add').mockImplementation(async (version) => {
        expect(fixture.log.of('key-proof')).toHaveLength(2);
        add.mockRestore();
        await fixture.catalog.add(version);
      });
      const version = await create({ algorithms: [algorithm], tokens: ['one', 'two'] });
      expect(version).toMatchObject({
        version: 1,
        purpose: FACTS[algorithm].purpose,
        state: 'active',
        verify: 'always',
        decryptOnly: false,
        provenance: needsKeyPerToken(version.spec) ? 'created' : 'replicated',
      });
      expect(fixture.keys.bindings(version.id)).toHaveLength(2);
      expect(new KeyRows(fixture.store).all()).toHaveLength(1);
      expect(fixture.tokens.map((token) => token.openTransports)).toEqual([0, 0]);
      const keys = new Set(version.objects.map(({ publicKey }) => Buffer.from(publicKey).toString('hex')));
      expect(keys.size).toBe(needsKeyPerToken(version.spec) ? 2 : 1);
    },
  );

  it('creates a single-token key without replication', async () => {
    const version = await create({ tokens: ['two'] });
    expect(version.provenance).toBe('created');
    expect(fixture.tokens.map((token) => token.objects.length)).toEqual([0, 1]);
    expect(fixture.tokens[1]!.count('generate-replicated')).toBe(0);
  });

  it('supports several RSA signature algorithms and a requested modulus size', async () => {
    const algorithms = ['RS256', 'PS512'];
    const version = await create({ algorithms, tokens: ['one'], modulusBits: 3072 });
    expect(version).toMatchObject({ algorithms, spec: { type: 'rsa', modulusBits: 3072 } });
  });

  it('accepts only one of two concurrent creations with the same name', async () => {
    const [first, second] = await Promise.allSettled([create(), create()]);
    expect(first!.status).toBe('fulfilled');
    expect(second).toMatchObject({
      status: 'rejected',
      reason: { reason: 'REQUEST_INVALID', message: 'key app/k exists already' },
    });
    expect(fixture.token.objects).toHaveLength(1);
  });
});

describe('invalid creation requests', () => {
  it.each([
    [{ key: 'app key' }, 'REQUEST_INVALID', 'key name must be'],
    [{ key: '' }, 'REQUEST_INVALID', 'key name must be'],
    [{ algorithms: [] }, 'REQUEST_INVALID', 'at least one algorithm'],
    [{ algorithms: ['ES257'] }, 'REQUEST_INVALID', 'algorithm "ES257" is not known'],
    [{ algorithms: ['ES256', 'ES256'] }, 'REQUEST_INVALID', 'named twice'],
    [{ algorithms: ['ES256', 'ES384'] }, 'REQUEST_INVALID', 'only RSA signature keys may have several'],
    [
      { algorithms: ['RS256', 'RSA-OAEP-256'] },
      'REQUEST_INVALID',
      'only RSA signature keys may have several',
    ],
    [
      { algorithms: ['RSA-OAEP-256', 'RS256'] },
      'REQUEST_INVALID',
      'only RSA signature keys may have several',
    ],
    [{ algorithms: ['RS256', 'ES256'] }, 'REQUEST_INVALID', 'only RSA signature keys may have several'],
    [{ purpose: 'encrypt' }, 'REQUEST_INVALID', 'ES256 is for sign, not encrypt'],
    [{ algorithms: ['RS256'], modulusBits: 1024 }, 'REQUEST_INVALID', '2048, 3072 or 4096 bits'],
    [{ algorithms: ['RS256'], modulusBits: 2049 }, 'REQUEST_INVALID', '2048, 3072 or 4096 bits'],
    [{ verify: 'sometimes' }, 'REQUEST_INVALID', 'verify must be always, sampled or never'],
    [{ algorithms: ['RS256'], verify: 'never' }, 'REQUEST_INVALID', 'refused for rsa'],
    [{ algorithms: ['PS256'], verify: 'sampled' }, 'REQUEST_INVALID', 'refused for rsa'],
    [{ algorithms: ['Ed25519'], verify: 'never' }, 'REQUEST_INVALID', 'refused for ed25519'],
    [{ algorithms: ['EdDSA'], verify: 'sampled' }, 'REQUEST_INVALID', 'refused for ed25519'],
    [{ algorithms: ['ML-DSA-65'], verify: 'never' }, 'REQUEST_INVALID', 'refused for ml-dsa'],
    [{ tokens: ['three'] }, 'REQUEST_INVALID', 'there is no token "three"'],
  ] as const)('rejects %j before calling any token', async (more, reason, text) => {
    const failure = await failureOf(create(more as Partial<CreateKeyOptions>));
    expect(failure).toMatchObject({ reason, performed: 'no' });
    expect(failure.message).toContain(text);
    expect(fixture.tokens.flatMap((token) => token.calls)).toEqual([]);
    expect(fixture.catalog.all()).toEqual([]);
  });

  it('names the token that does not support the algorithm', async () => {
    Object.assign(fixture.tokens[1]!.info, { algorithms: ['ES256'] });
    expect(await failureOf(create({ algorithms: ['ES384'], tokens: ['one', 'two'] }))).toMatchObject({
      reason: 'OPERATION_UNSUPPORTED',
      message: 'ES384: token two (fake) does not support it',
    });
  });

  it("fails if a target token is quarantined, and reports the token's name and the reason", async () => {
    fixture.tokens[1]!.quarantine('look at it');
    expect(await failureOf(create())).toMatchObject({
      reason: 'TOKEN_UNREACHABLE',
      message: 'token two is blocked: look at it',
    });
    expect(fixture.token.calls).toEqual([]);
  });
});

describe('failed key creation', () => {
  const lost: TokenFault = { reason: 'TOKEN_UNREACHABLE', performed: 'unknown', ckr: 'CKR_DEVICE_ERROR' };

  it.each([
    ['one', 'generate-replicated'],
    ['two', 'open-transport'],
    ['two', 'receive-replica'],
    ['one', 'bind'],
    ['two', 'bind'],
    ['one', 'sign'],
    ['two', 'sign'],
  ] as readonly (readonly [string, CallKind])[])(
    'leaves no partly created key if the token named %s fails during its %s call',
    async (name, kind) => {
      fixture.tokens.find((token) => token.name === name)!.fault = (call) =>
        call.kind === kind ? lost : undefined;
      const failure = await failureOf(create());
      expect(['TOKEN_UNREACHABLE', 'KEY_UNUSABLE']).toContain(failure.reason);
      await nothingIsLeft();
    },
  );

  it.each(['generate', 'bind', 'encrypt', 'decrypt'] as const)(
    'cleans up after an AES key fails at %s',
    async (kind) => {
      fixture.token.fault = (call) => (call.kind === kind ? lost : undefined);
      await failureOf(create({ algorithms: ['A256GCM'], tokens: ['one'] }));
      await nothingIsLeft();
    },
  );

  it('cleans up if the self-test signature does not verify', async () => {
    fixture.tokens[1]!.fault = ({ kind }) => (kind === 'sign' ? 'wrong-bytes' : undefined);
    expect((await failureOf(create())).message).toContain(
      'does not verify with the public key of the catalog',
    );
    await nothingIsLeft();
  });

  it('cleans up if the catalog cannot be written', async () => {
    vi.spyOn(KeyRows.prototype, 'insert').mockImplementationOnce(() => {
      throw new Error('disk full');
    });
    await failureOf(create());
    await nothingIsLeft();
  });

  it('fails and leaves no key behind if the broker logs in to the token again while creating the key', async () => {
    const disk = fixture.log.hold();
    const creation = failureOf(create());
    await disk.reached;
    fixture.token.login();
    disk.release();
    expect((await creation).message).toContain('logged in again');
    await fixture.keys.settled();
    await nothingIsLeft();
  });

  it("includes the token's PKCS#11 error in the message", async () => {
    fixture.token.fault = ({ kind }) => (kind === 'generate' ? lost : undefined);
    expect((await failureOf(create({ tokens: ['one'] }))).message).toContain('CKR_DEVICE_ERROR');
  });

  it('a failed cleanup does not block the next creation', async () => {
    fixture.tokens[1]!.fault = ({ kind }) =>
      kind === 'receive-replica' || kind === 'destroy' ? lost : undefined;
    await failureOf(create());
    fixture.tokens[1]!.fault = () => undefined;
    expect((await create({ key: 'app/next' })).objects).toHaveLength(2);
  });
});

it("self-tests a new key again if the broker logged in to its token again while saving the key's record", async () => {
  const { catalog } = fixture;
  const add = vi.spyOn(catalog, 'add').mockImplementation(async (version) => {
    add.mockRestore();
    fixture.token.login();
    await fixture.keys.settled();
    expect(fixture.keys.bindings(version.id)).toHaveLength(1);
    await catalog.add(version);
  });
  const version = await create();
  expect(fixture.keys.bindings(version.id)).toHaveLength(2);
});

it('creates a key while the audit log is unwritable, but signing with it fails with AUDIT_UNAVAILABLE', async () => {
  fixture.log.rejection = () => new AuditError('AUDIT_UNAVAILABLE', 'disk full');
  await create();
  const use = fixture.keyUse.signing.sign(callerOf(), callFor(), {
    key: 'app/k',
    version: 0,
    algorithm: 'ES256',
    content: { kind: 'message', bytes: Buffer.from('m') },
    der: false,
  });
  expect((await failureOf(use)).reason).toBe('AUDIT_UNAVAILABLE');
});

describe('the audit log key', () => {
  it('creates the key on the first available token only', async () => {
    fixture.tokens[0]!.setState('down');
    expect((await fixture.create('lastmile/log', 'Ed25519')).objects).toMatchObject([
      { tokenSerial: 'serial-two' },
    ]);
  });

  it('refuses to create the key on several tokens', async () => {
    await expect(fixture.create('lastmile/log', 'Ed25519', { tokens: ['one', 'two'] })).rejects.toThrow(
      'name one',
    );
    expect(fixture.catalog.versions('lastmile/log')).toEqual([]);
  });
});

it('gives the command for one token if a token cannot replicate the key', async () => {
  await create({ key: 'app/old' });
  fixture.tokens[1].fault = ({ kind }) =>
    kind === 'open-transport' ? { reason: 'OPERATION_UNSUPPORTED', performed: 'no' } : undefined;
  const first = await failureOf(create());
  expect(first.metadata.remedy).toContain(
    'lastmile keys create app/k --purpose sign --algorithm ES256 --token TOKEN',
  );
  await create({ tokens: ['one'] });
  const next = await failureOf(fixture.administration.prepareNext('app/old', []));
  expect(next.metadata.remedy).toContain('lastmile keys prepare app/old --token TOKEN');
  await fixture.administration.prepareNext('app/old', ['one']);
});
