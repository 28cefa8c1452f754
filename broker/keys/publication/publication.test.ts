import { generateKeyPairSync, sign as signNow } from 'node:crypto';
import { createLocalJWKSet, type JSONWebKeySet, jwtVerify } from 'jose';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import type { Algorithm, KeyPurpose } from '../../../hsm-adapters/algorithms.ts';
import { compilePolicy } from '../../../policy/decide/compile.ts';
import type { PolicySet } from '../../../policy/decision.ts';
import { file } from '../../../test/fakes/approvals/quorum-policy.ts';
import { FakeClock } from '../../../test/fakes/audit/fake-clock.ts';
import { expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import type { StaticDocument } from '../../proto/static-document.ts';
import { type KeyVersion, publishKey } from '../key-catalog.ts';
import type { KeyState } from '../key-state.ts';
import { Publication } from './publication.ts';

const ORIGIN = 'https://keys.example.org';
const spkiOf = (pair: { publicKey: { export(o: object): unknown } }): Uint8Array =>
  pair.publicKey.export({ type: 'spki', format: 'der' }) as Buffer;
const newEcKey = (): Uint8Array => spkiOf(generateKeyPairSync('ec', { namedCurve: 'P-256' }));
const logKey = generateKeyPairSync('ed25519');

interface Settings {
  readonly state?: KeyState;
  readonly algorithms?: readonly Algorithm[];
  readonly purpose?: KeyPurpose;
  readonly publicKeys?: readonly Uint8Array[];
}

const key = (id: string, settings: Settings = {}): KeyVersion => {
  const { state = 'active', algorithms = ['ES256'], purpose = 'sign', publicKeys = [newEcKey()] } = settings;
  const [name = '', number] = id.split('#');
  return {
    name,
    version: Number(number),
    id,
    purpose,
    algorithms,
    spec: { type: 'ec', curve: 'P-256' },
    state,
    stateSince: '2026-02-01T00:00:00.000Z',
    compromisedAt: state === 'compromised' ? '2026-02-01T00:00:00.000Z' : '',
    createdAt: '2026-01-01T00:00:00.000Z',
    provenance: 'generated',
    verify: 'always',
    decryptOnly: false,
    rawSigning: false,
    madeWith: publicKeys.length,
    objects: publicKeys.map((publicKey, i) => ({
      tokenSerial: `${i}`,
      ckaId: `${i}`,
      publicKey,
      proof: new Uint8Array(),
    })),
    takenOff: [],
  };
};
const kidsOf = ({ objects }: KeyVersion): string[] =>
  objects.map(({ publicKey }) => publishKey(publicKey, []).kid);

const published = (publish: object): PolicySet =>
  compilePolicy(file({ keys: [{ id: 'a', keys: ['pay/*'], publish: { as: 'pay', ...publish } }] }), {
    hash: 'h',
  });

let clock: FakeClock;
let catalog: KeyVersion[];
let policy: PolicySet;
let served: readonly StaticDocument[];
let vouched: number;
let entries: number;
let signing: () => Promise<void>;
let follower: (key: string | undefined) => void;
let publication: Publication;
let step: { adoptedMs: number; refusal?: Error };
let inCluster: { isStale: boolean; number: number } | undefined;

beforeEach(async () => {
  clock = new FakeClock();
  step = { adoptedMs: 0 };
  catalog = [key('pay/jwt#1')];
  policy = published({});
  inCluster = undefined;
  [served, vouched, entries, signing] = [[], 0, 10, async () => undefined];
  publication = new Publication({
    catalog: {
      all: () => catalog,
      versions: (wanted) => catalog.filter(({ name }) => name === wanted),
      follow: (given) => {
        follower = given;
      },
    },
    policy: () => policy,
    signer: () => ({
      publicKey: spkiOf(logKey),
      sign: async (input) => {
        await signing();
        return signNow(null, Buffer.from(input), logKey.privateKey);
      },
    }),
    audit: { append: async () => ({ leafIndex: entries++ }) as never },
    isStale: () => inCluster?.isStale === true,
    sharedNumber: () => inCluster?.number,
    now: () => clock.now() + step.adoptedMs,
    datingFailure: () => step.refusal,
    after: (ms, body) => clock.after(ms, body),
    log: () => undefined,
  });
  await publication.open(ORIGIN, {
    publish: async (documents) => {
      served = documents;
    },
    vouch: () => {
      vouched++;
    },
  });
  await settled();
});
afterEach(() => publication.close());

/** Waits for pending signing and document builds, which each take a few event loop turns. */
async function settled(): Promise<void> {
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
}

async function changeTo(...versions: KeyVersion[]): Promise<void> {
  catalog = versions;
  follower(undefined);
  await settled();
}

const find = (path: string): string | undefined => served.find((document) => document.path === path)?.body;
const keySetAt = (path: string): JSONWebKeySet => JSON.parse(find(path) ?? 'null') as JSONWebKeySet;
const kidsAt = (path: string): unknown[] => keySetAt(path).keys.map(({ kid }) => kid);

interface List {
  readonly number: number;
  readonly keys: readonly { readonly kid: string; readonly status: string; readonly since: number }[];
}
async function list(): Promise<List | undefined> {
  const jwt = find('/key-status.jwt');
  if (jwt === undefined) return undefined;
  const { payload } = await jwtVerify(jwt, createLocalJWKSet(keySetAt('/jwks.json')), {
    typ: 'key-status+jwt',
    issuer: ORIGIN,
    currentDate: new Date(clock.now()),
  });
  return payload as unknown as List;
}

describe('the published JWKS', () => {
  it('omits suspended, compromised, destroyed and destroy-scheduled versions, and includes the rest', async () => {
    const kept = (['pre-activation', 'active', 'deactivated'] as const).map((state, i) =>
      key(`pay/jwt#${i}`, { state }),
    );
    await changeTo(
      ...kept,
      key('pay/jwt#7', { state: 'suspended' }),
      key('pay/jwt#8', { state: 'compromised' }),
      key('pay/jwt#9', { state: 'destroyed' }),
      key('pay/jwt#10', { state: 'destroy-scheduled' }),
      // It stays compromised after destruction, because forged signatures are still forged.
      { ...key('pay/jwt#11', { state: 'destroyed' }), compromisedAt: '2026-01-15T00:00:00.000Z' },
      key('other#1'),
    );
    expect(kidsAt('/pay/jwks.json')).toEqual(kept.flatMap(kidsOf));
    expect((await list())?.keys.map(({ status }) => status)).toEqual([
      'pre-activation',
      'active',
      'deactivated',
      'suspended',
      'compromised',
      'destroyed',
      'destroy-scheduled',
      'compromised',
    ]);
    expect((await list())?.keys.at(-1)?.since).toBe(1_768_435_200);
  });

  it('includes every public key of a version with a separate key pair per token', async () => {
    const several = key('pay/jwt#1', { publicKeys: [newEcKey(), newEcKey()] });
    await changeTo(several);
    expect(kidsAt('/pay/jwks.json')).toEqual(kidsOf(several));
    expect(publication.shown).toEqual([{ url: `${ORIGIN}/pay/jwks.json`, keys: 2, maxAgeSeconds: 300 }]);
  });

  it('omits `alg` for a key that has several JOSE algorithm names, such as RS256 and PS256, and sets it otherwise', async () => {
    const ed25519 = spkiOf(generateKeyPairSync('ed25519'));
    const mlDsa = spkiOf(generateKeyPairSync('ml-dsa-65'));
    const rsa = spkiOf(generateKeyPairSync('rsa', { modulusLength: 2048 }));
    await changeTo(
      key('pay/a#1'),
      key('pay/b#1', { algorithms: ['Ed25519'], publicKeys: [ed25519] }),
      key('pay/c#1', { algorithms: ['RS256', 'PS256'], publicKeys: [rsa] }),
      key('pay/d#1', { algorithms: ['ML-DSA-65'], publicKeys: [mlDsa] }),
    );
    expect(keySetAt('/pay/jwks.json').keys.map(({ alg, use }) => [alg, use])).toEqual([
      ['ES256', 'sig'],
      [undefined, 'sig'],
      [undefined, 'sig'],
      ['ML-DSA-65', 'sig'],
    ]);
    expect(JSON.parse(find('/pay/.well-known/openid-configuration') ?? '')).toEqual({
      issuer: `${ORIGIN}/pay`,
      jwks_uri: `${ORIGIN}/pay/jwks.json`,
      response_types_supported: ['id_token'],
      subject_types_supported: ['public'],
      id_token_signing_alg_values_supported: ['ES256', 'Ed25519', 'EdDSA', 'ML-DSA-65', 'PS256', 'RS256'],
    });
  });

  it('omits non-signing keys and reports them', async () => {
    const secret = { publicKeys: [new Uint8Array()] };
    await changeTo(
      key('pay/mac#1', { ...secret, purpose: 'mac', algorithms: ['HS256'] }),
      key('pay/aes#1', { ...secret, purpose: 'encrypt', algorithms: ['A256GCM'] }),
      key('pay/oaep#1', { purpose: 'encrypt', algorithms: ['RSA-OAEP-256'] }),
      key('else/aes#1', { ...secret, purpose: 'encrypt', algorithms: ['A256GCM'] }),
    );
    expect([kidsAt('/pay/jwks.json'), (await list())?.keys]).toEqual([[], []]);
    expect(publication.leftOut).toEqual(['pay/mac', 'pay/aes', 'pay/oaep']);
  });

  it('omits a public key if the same key material is marked as compromised under another key name', async () => {
    const shared = { publicKeys: [newEcKey()] };
    await changeTo(key('pay/jwt#1', shared), key('old/jwt#1', { ...shared, state: 'compromised' }));
    expect(kidsAt('/pay/jwks.json')).toEqual([]);
    expect((await list())?.keys[0]?.status).toBe('compromised');
  });

  it('warns if the policy lists a verifier of the key that does not accept its algorithm', async () => {
    policy = published({ verifiers: [{ audience: 'bank', algorithms: ['EdDSA'] }] });
    await changeTo(key('pay/jwt#1'));
    await expectAlarm('verifier-algorithm-mismatch', publication.alarms());
    expect(publication.alarms()).toMatchObject([
      { summary: 'pay/jwt signs ES256, and bank accepts Ed25519' },
    ]);
  });
});

describe('the key status list', () => {
  it('increments its number on each change, and is reissued before it expires', async () => {
    const first = await list();
    expect(first?.keys).toEqual([
      { kid: kidsOf(catalog[0]!)[0], alg: 'ES256', status: 'active', since: 1_769_904_000 },
    ]);
    await changeTo({ ...catalog[0]!, state: 'compromised', compromisedAt: '2026-02-02T00:00:00.000Z' });
    const second = await list();
    expect(second).toMatchObject({ number: (first?.number ?? 0) + 1, keys: [{ status: 'compromised' }] });
    clock.advance(1_800_000);
    await settled();
    expect(await list()).toMatchObject({ number: (first?.number ?? 0) + 2 });
  });

  it('withdraws the outdated list 10 seconds after re-signing starts to fail, even if keys change again meanwhile', async () => {
    signing = () => Promise.reject(new Error('no token'));
    await changeTo({ ...catalog[0]!, state: 'compromised', compromisedAt: '2026-02-02T00:00:00.000Z' });
    expect([kidsAt('/pay/jwks.json'), (await list())?.keys[0]?.status]).toEqual([[], 'active']);
    await expectAlarm('key-status-unsigned', publication.alarms());
    expect(warningsOf(publication.alarms())).toEqual([expect.stringContaining('no token')]);
    clock.advance(6_000);
    await settled();
    await changeTo(...catalog, key('pay/next#1'));
    clock.advance(4_000);
    await settled();
    expect(await list()).toBeUndefined();
    signing = async () => undefined;
    clock.advance(5_000);
    await settled();
    expect([(await list())?.keys.length, warningsOf(publication.alarms())]).toEqual([2, []]);
  });

  it('stops publishing an outdated list of key states if the token hangs while signing its replacement', async () => {
    signing = () => new Promise(() => undefined);
    await changeTo({ ...catalog[0]!, state: 'compromised', compromisedAt: '2026-02-02T00:00:00.000Z' });
    clock.advance(10_000);
    await settled();
    expect(await list()).toBeUndefined();
  });
});

describe('served documents', () => {
  it('regularly tells the server that the published documents are current, but stops while one cannot be rebuilt', async () => {
    clock.advance(4_000);
    expect(vouched).toBe(2);
    const before = served;
    await changeTo(key('pay/jwt#1', { publicKeys: [new Uint8Array([1, 2, 3])] }));
    clock.advance(60_000);
    await settled();
    expect([vouched, served]).toEqual([2, before]);
    await expectAlarm('publication-stale', publication.alarms());
    expect(warningsOf(publication.alarms())[0]).toContain('the served documents will expire');
    await changeTo(key('pay/jwt#1'));
    clock.advance(2_000);
    expect([vouched, warningsOf(publication.alarms())]).toEqual([3, []]);
  });

  it('serves nothing if the policy publishes no keys', async () => {
    policy = compilePolicy(file({}), { hash: 'h' });
    publication.changed();
    await settled();
    expect([served, publication.placeOf('pay/jwt')]).toEqual([[], '']);
  });
});

describe('publication in a cluster', () => {
  it("gives the key status list the cluster's shared sequence number, and reissues the list when that number increases", async () => {
    for (const number of [1_800_000_000_000, 1_800_000_000_001]) {
      inCluster = { isStale: false, number };
      await changeTo(...catalog);
      expect((await list())?.number).toBe(number);
    }
  });

  it("warns and stops marking published keys as current while the broker's copy of the cluster state is stale", async () => {
    inCluster = { isStale: true, number: 1 };
    const before = vouched;
    clock.advance(4000);
    await settled();
    await expectAlarm('publication-stale', publication.alarms());
    expect([vouched, warningsOf(publication.alarms())]).toEqual([
      before,
      [expect.stringContaining('cluster.grace')],
    ]);
    inCluster.isStale = false;
    clock.advance(4000);
    await settled();
    expect([vouched > before, warningsOf(publication.alarms())]).toEqual([true, []]);
  });
});

it('rebuilds only for a key that is published, reserved or compromised', async () => {
  const rebuildsFor = async (version: KeyVersion): Promise<boolean> => {
    const before = { served, vouched };
    catalog.push(version);
    follower(version.name);
    await settled();
    return served !== before.served || vouched !== before.vouched;
  };
  expect(await rebuildsFor(key('other/jwt#1'))).toBe(false);
  expect(await rebuildsFor(key('pay/new#1'))).toBe(true);
  expect(await rebuildsFor(key('lastmile/log#2'))).toBe(true);
  expect(await rebuildsFor(key('other/alias#1', { state: 'compromised' }))).toBe(true);
});

it('signs no key status list while the clocks differ', async () => {
  const before = find('/key-status.jwt');
  step.refusal = new Error('the clocks differ');
  await changeTo(key('pay/jwt#2'));
  expect(find('/key-status.jwt')).toBe(before);
  expect(warningsOf(publication.alarms())).toEqual([expect.stringContaining('the clocks differ')]);
});

it.each([86_400_000, -86_400_000])(
  'renews the key status list once the clock has moved by %i ms',
  async (byMs) => {
    const before = find('/key-status.jwt');
    step.adoptedMs = byMs;
    await clock.advance(2000);
    await settled();
    expect(find('/key-status.jwt') ?? before).not.toBe(before);
  },
);
