// @module-tag heavy

import { hash } from 'node:crypto';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { AuditLogFixture, draftOf } from '../../../test/fakes/audit/audit-log-fixture.ts';
import type { EntryDraft } from '../../audit/entry/entry.ts';
import type { LogQueries } from '../../audit/query/queries.ts';
import type { Sequencer } from '../../audit/sequencer.ts';
import { assessImpact } from './impact.ts';
import type { ImpactQuery, ImpactReport, SuspectKind } from './report.ts';

type More = Partial<EntryDraft>;
const id = (name: string) => `spiffe://example.org/${name}`;
const THIEF = `workload ${id('thief')}`;
let fixture: AuditLogFixture;
let log: Sequencer;

beforeEach(async () => {
  fixture = new AuditLogFixture();
  log = await fixture.open();
});
afterEach(() => fixture.close());

const use = async (who: string, more: More = {}) =>
  (await log.append(draftOf(who, { version: 1, performed: 'yes', credential: hash('sha256', who), ...more })))
    .leafIndex;
const own = (kind: EntryDraft['kind'], detail: EntryDraft['detail'], more: More = {}) =>
  use('operator', { kind, operation: kind, detail, ...more });
const setState = (version: number, state: string) => own('method', { settings: { version, state } });
const later = () => {
  fixture.clock.advance(10);
  return new Date(fixture.clock.now()).toISOString();
};
const sealed = (name: string) =>
  ({ kind: 'ciphertext', bytes: 1, sha256: hash('sha256', name, 'base64url') }) as const;
const on = (...tokens: string[]): More => ({
  attempts: tokens.map((token) => ({ token, outcome: 'ok', performed: 'yes', micros: 1 })),
});
const showing = (...claims: object[]): More => ({
  attested: { evidence: claims.map((one) => ({ issuer: 'github', claims: one })) },
});
const leaves = ({ listed }: { listed: readonly { leaf: number }[] }) =>
  listed.map(({ leaf }) => leaf).reverse();
const keysOf = ({ keys }: ImpactReport) => keys.map(({ key, version, harm }) => `${key}@${version} ${harm}`);

async function impact(things: string, more: Partial<ImpactQuery> = {}, questions = log.reader.queries()) {
  const suspects = things
    .split(', ')
    .map((thing) => ({ kind: thing.split(' ')[0] as SuspectKind, name: thing.split(' ')[1]! }));
  return (
    await assessImpact(
      [{ origin: '', log: questions }],
      { suspects, limit: 50, ...more },
      fixture.clock.now(),
    )
  )[0]!.report;
}

function prunedBefore(leaf: number): LogQueries {
  const whole = log.reader.queries();
  return {
    page: async (...asked) => ({ ...(await whole.page(...asked)), prunedBefore: leaf }),
    count: async (...asked) => ({ ...(await whole.count(...asked)), prunedBefore: leaf }),
  };
}

it('reports a gap if the audit logs of other cluster members are missing', async () => {
  await use('thief');
  const whole = log.reader.queries();
  const clustered: LogQueries = {
    page: async (...asked) => ({ ...(await whole.page(...asked)), otherOrigins: ['example.org/b'] }),
    count: (...asked) => whole.count(...asked),
  };
  expect((await impact(THIEF, {}, clustered)).gaps).toEqual([
    expect.stringContaining('logs of example.org/b'),
  ]);
});

describe('suspect selection', () => {
  it.each<[string, More]>([
    [THIEF, { subject: id('thief') }],
    ['credential c', { credential: 'c', credentialKey: 'k' }],
    ['credential c', { attested: { evidence: [{ digest: 'c' }] } }],
    ['ca root', { authorities: ['intermediate', 'root'] }],
    ['issuer github', showing({})],
    ['rule r', { rule: 'r' }],
    [`subject ${id('anna')}`, { attested: { evidence: [], onBehalfOf: { subject: id('anna') } } }],
    ['key payments/jwt@2', { version: 2 }],
    ['token a', on('a', 'b')],
    ['generation 7', { generation: 7 }],
  ])(
    'reports the key uses in the incident window, the last one before it and the latest one for the suspect %s',
    async (thing, more) => {
      const before = await use('api', more);
      const since = later();
      const within = await use('api', more);
      await use('api', { authorities: ['another'], credentialKey: 'another' });
      const until = later();
      const after = await use('api', more);
      const report = await impact(thing, { since, until });
      expect(leaves(report.signed)).toEqual([within]);
      expect(report).toMatchObject({
        gaps: [],
        uses: 1,
        suspects: [
          { uses: 1, lastGoodUse: { leaf: before }, firstUse: { leaf: within }, lastUse: { leaf: after } },
        ],
      });
    },
  );

  it("finds the key uses that a suspect approver voted for, even if the vote was cast before the report's period", async () => {
    const [hers, his] = [
      await own('approval', { approver: 'eve' }),
      await own('approval', { approver: 'bob' }),
    ];
    const since = later();
    const approved = await use('api', { inputs: { approval: { id: 'a', votes: [his, hers] } } });
    await use('api', { inputs: { approval: { id: 'b', votes: [his] } } });
    expect(leaves((await impact('approver eve', { since })).signed)).toEqual([approved]);
  });

  it('counts a key use once if it matches several workloads or rules under investigation, even if the list of uses is truncated', async () => {
    await Promise.all([use('thief', { rule: 'r' }), use('thief'), use('api', { rule: 'r' }), use('api')]);
    expect((await impact(`${THIEF}, workload ${id('api')}`)).uses).toBe(4);
    const report = await impact(`${THIEF}, rule r`, { limit: 1 });
    expect(report).toMatchObject({
      uses: 3,
      signed: { count: 3, listed: [{}] },
      suspects: [{ uses: 2 }, { uses: 2 }],
    });
  });

  it('lists the key uses and the keys at risk if an HSM firmware, PKCS#11 module, broker build or token is compromised', async () => {
    const start = (firmware: string) =>
      own('software-generation', {
        build: hash('sha256', firmware),
        tokens: [
          { name: 'east', serial: 'a', firmware, module: `m${firmware}` },
          { name: 'west', serial: 'b', firmware: '8.0', module: 'm8.0' },
        ],
      });
    const old = await start('7.8');
    await own('key-proof', { token: 'a' }, { key: 'idle' });
    const bad = await use('api', { ...on('a'), generation: old });
    const beside = await use('api', { ...on('b'), generation: old, key: 'west' });
    later();
    const generation = await start('7.9');
    await own('key-proof', { token: 'a' }, { key: 'young' });
    await use('api', { ...on('a'), generation });

    for (const thing of ['firmware <7.9', 'firmware <7.8.4', 'module m7.8']) {
      const report = await impact(thing);
      expect(leaves(report.signed)).toEqual([bad]);
      expect(keysOf(report)).toEqual(['idle@1 exposed', 'payments/jwt@1 exposed']);
      expect(report.notes.join().includes('does not show whether')).toBe(thing.endsWith('7.8.4'));
    }
    expect(keysOf(await impact('firmware <7.9', { since: later() }))).toEqual([]);
    expect(leaves((await impact(`generation ${hash('sha256', '7.8')}`)).signed)).toEqual([bad, beside]);
    expect(keysOf(await impact('token east'))).toContain('young@1 exposed');
  });
});

describe('a list of known-good claim values', () => {
  const split = { claim: 'run_id', knownGood: new Set(['1', '']) };

  it('still suspects a key use if its evidence lacks the claim, or has both a known-good and an unknown value', async () => {
    const good = await use('ci', showing({ run_id: '1' }));
    const bad = [
      await use('ci', showing({ run_id: '2' })),
      await use('ci', showing({})),
      await use('ci', showing({ run_id: '1' }, { run_id: '3' })),
    ];
    await use('ci', showing({ run_id: '1' }));
    const report = await impact('issuer github', { split });
    expect(leaves(report.signed)).toEqual(bad);
    expect(report.split).toMatchObject({
      knownGoodUses: 2,
      values: [{ value: '2' }, { value: '' }, { value: '3' }],
    });
    expect(report.suspects[0]?.lastGoodUse?.leaf).toBe(good);
  });

  it("does not add key uses outside the report's claim filter, or hide uses that were allowed by a rule under investigation", async () => {
    await use('ci', showing({ run_id: '2', repository: 'other' }));
    await use('ci', showing({ run_id: '1', repository: 'ours' }));
    const leaf = await use('ci', { ...showing({ run_id: '1', repository: 'ours' }), rule: 'r' });
    const report = await impact('issuer github, rule r', {
      split,
      claims: new Map([['repository', ['ours']]]),
    });
    expect(leaves(report.signed)).toEqual([leaf]);
  });
});

describe('activity of a suspect', () => {
  it('counts generated and unwrapped data keys as disclosed, even after re-encryption', async () => {
    const made = await use('api', { operation: 'generate-data-key', output: sealed('old') });
    await use('api', { operation: 're-encrypt', input: sealed('old'), output: sealed('anew') });
    await use('api', { operation: 'encrypt', output: sealed('card') });
    await use('thief', { operation: 'generate-data-key', output: sealed('his') });
    for (const name of ['anew', 'old', 'his', 'card', 'foreign'])
      await use('thief', { operation: 'decrypt', input: sealed(name) });
    const opened = await use('api', { operation: 'decrypt', input: sealed('anew') });
    const report = await impact(THIEF);
    expect(report.dataKeys).toMatchObject({
      count: 2,
      untraced: 1,
      listed: [
        { wrapped: hash('sha256', 'anew'), generated: { leaf: made }, lastOpened: { leaf: opened } },
        { wrapped: hash('sha256', 'his'), lastOpened: undefined },
      ],
    });
    expect(keysOf(report)).toEqual(['payments/jwt@1 data-lost']);
    await own('key-proof', { token: 'a' });
    expect((await impact('key payments/jwt', { since: later() })).keys).toMatchObject([
      { harm: 'exposed', ciphertexts: 4 },
    ]);
  });

  it("counts a key as misused if the suspect's request may have run or got a cached result, but not if it was refused", async () => {
    const unknown = await use('thief', { key: 'maybe', performed: 'unknown', reason: 'TOKEN_UNREACHABLE' });
    const again = await use('thief', { operation: 'mac', performed: 'no', repeats: 0 });
    await use('thief', { key: 'busy', performed: 'no', reason: 'BUSY' });
    await use('thief', { key: 'denied', decision: 'deny', performed: 'no', reason: 'POLICY_DENIED' });
    const report = await impact(THIEF);
    expect([report.unknown, report.maced, report.signed].map(leaves)).toEqual([[unknown], [again], []]);
    expect(report.activity.map(({ outcome }) => outcome)).toEqual([
      'unknown',
      'released',
      'refused',
      'refused',
    ]);
    expect(keysOf(report)).toEqual(['maybe@1 misused', 'payments/jwt@1 misused']);
  });

  it('counts a re-encryption as one key use, and reports only the suspect key version as exposed', async () => {
    await use('api', { operation: 're-encrypt', version: 2, inputs: { pinned: 1 } });
    const report = await impact('key payments/jwt@1');
    expect([report.uses, keysOf(report)]).toEqual([1, ['payments/jwt@1 exposed']]);
  });

  it('the impact report for a rule lists other keys that were used with the same credentials as that rule', async () => {
    await use('thief', { rule: 'r' });
    await use('thief', { key: 'other' });
    await use('thief', { credential: 'of the owner' });
    expect((await impact('rule r')).elsewhere).toMatchObject([{ key: 'other', count: 1 }]);
  });
});

describe('remaining exposure', () => {
  it('reports a key version that a thief used as still in use until a newer version is active or it is marked compromised', async () => {
    await use('thief');
    await use('api');
    const key = async () => (await impact(THIEF)).keys[0];
    await setState(2, 'pre-activation');
    expect(await key()).toMatchObject({
      standing: 'in-use',
      dependents: [{ workload: id('api') }, { workload: id('thief') }],
    });
    const leaf = await setState(2, 'active');
    expect(await key()).toMatchObject({ standing: 'replaced', successor: { version: 2, leaf } });
    await setState(2, 'deactivated');
    expect(await key()).toMatchObject({ standing: 'in-use' });
    await setState(1, 'compromised');
    expect(await key()).toMatchObject({ standing: 'withdrawn' });
  });

  it('lists a certificate issued to a compromised workload until it expires or is revoked', async () => {
    for (const [serial, left] of Object.entries({ '0a': -1, '0b': 1, '0c': 1 })) {
      const certificate = { serial, authorityKeyId: 'k', notAfter: fixture.clock.now() + left };
      await use('thief', { operation: 'sign-certificate', detail: { certificate } });
    }
    await own(
      'method',
      { revocation: { serials: { k: ['0b'], other: ['0c'] } } },
      { operation: 'Admin.RevokeCertificates' },
    );
    expect((await impact(THIEF)).certificates).toMatchObject({
      expired: 1,
      revoked: 1,
      listed: [{ serial: '0c' }],
    });
  });

  it("finds an attacker's unexpired JWT among many expired ones, or marks the report incomplete if it may not scan every entry", async () => {
    await use('thief', { operation: 'sign-jwt', inputs: { expires: fixture.clock.now() + 1 } });
    await Promise.all(
      Array.from({ length: 1100 }, () => use('thief', { operation: 'sign-jwt', inputs: { expires: 1 } })),
    );
    expect(await impact(THIEF, { limit: 1 })).toMatchObject({ gaps: [], jwts: { count: 1, expired: 1100 } });
    const { gaps, jwts } = await impact(THIEF, { examine: 1050 });
    expect(gaps.map(String)).toEqual([expect.stringContaining('1050 of 1101')]);
    expect(jwts).toMatchObject({ count: 0, expired: 1050, unexamined: 51 });
  });

  it('reports a workload as frozen only if the freeze is known to be active', async () => {
    const whom = { what: 'workload', whom: id('thief') };
    const frozen = async () => (await impact(THIEF)).suspects[0]?.frozen?.leaf;
    const leaf = await own('freeze', whom);
    const begun = await own('unfreeze', { ...whom, stage: 'begun' }, { performed: 'unknown' });
    expect(await frozen()).toBeUndefined();
    await own('unfreeze', { ...whom, begun }, { performed: 'no' });
    expect(await frozen()).toBe(leaf);
  });
});

describe('gaps in a report', () => {
  it("warns if a suspect CA matches no audit entry, and if some entries do not record the caller's CA", async () => {
    await use('api');
    expect((await impact('ca c')).gaps).toEqual([
      expect.stringContaining('no entry'),
      expect.stringContaining('CA of 1 '),
    ]);
  });

  it("marks the report incomplete if the caller's role sees only part of the audit log, and reveals nothing from the rest", async () => {
    await use('thief');
    await use('secret');
    const report = await impact(
      THIEF,
      {},
      log.reader.queries({ inScope: ({ subject }) => subject === id('thief') }),
    );
    expect(report.gaps).toEqual([expect.stringContaining('your role')]);
    expect(JSON.stringify(report)).not.toContain('secret');
  });

  it('reports a window that extends past the last entry of the log', async () => {
    await use('thief');
    for (const window of [{ since: later() }, { until: later() }])
      expect((await impact(THIEF, window)).gaps).toEqual([expect.stringContaining('the log ends at')]);
  });

  it('reports uses whose approval votes were pruned', async () => {
    const vote = await own('approval', { approver: 'eve' });
    await own('approval', { approver: 'eve' });
    const since = later();
    await use('api', { inputs: { approval: { id: 'a', votes: [vote] } } });
    expect((await impact('approver eve', { since }, prunedBefore(vote))).gaps).toEqual([]);
    expect((await impact('approver eve', { since }, prunedBefore(vote + 1))).gaps).toEqual([
      expect.stringContaining('votes that were pruned'),
    ]);
  });

  it('warns if a report is filtered by a claim that older audit entries lack, or by a claim value that no entry has', async () => {
    await use('ci', showing({}));
    const since = later();
    await use('ci', showing({ run_id: '1' }));
    const gaps = async (values: string[], window = {}) =>
      (await impact('issuer github', { claims: new Map([['run_id', values]]), ...window })).gaps;
    expect(await gaps(['1'], { since })).toEqual([]);
    expect(await gaps(['1'])).toEqual([expect.stringContaining('may not have been recorded')]);
    expect(await gaps(['1', 'l'], { since })).toEqual([expect.stringContaining('run_id l')]);
  });

  it('marks an impact report incomplete only if its period includes audit entries that were pruned', async () => {
    await use('thief');
    const since = later();
    await use('api');
    const pruned = prunedBefore(1);
    expect((await impact(THIEF, {}, pruned)).gaps).toEqual([expect.stringContaining('pruned')]);
    expect((await impact(THIEF, { since }, pruned)).gaps).toEqual([]);
  });
});

it('matches suspect PCR values regardless of case, and lists those that have not been frozen yet', async () => {
  const values = ['ab', 'cd'].map((byte) => byte.repeat(32));
  for (const pcr7 of [...values, 'ef']) await use('api', showing({ pcr7 }));
  const claims = new Map([['pcr7', values.map((value) => `0x${value.toUpperCase()}`)]]);
  const subjects = values.map((value) => `github:pcr7=${value}`);
  for (const [i, whom] of subjects.entries()) {
    expect(await impact('issuer github', { claims })).toMatchObject({
      gaps: [],
      suspects: [{ uses: 2, frozen: undefined, unfrozenClaims: subjects.slice(i) }],
    });
    await own('freeze', { what: 'claim', whom });
  }
  expect((await impact('issuer github', { claims })).suspects[0]?.frozen).toBeDefined();
});

it("matches a hex PCR value against the operator's list of legitimate values regardless of case or 0x prefix", async () => {
  const [lower, upper] = ['ab'.repeat(32), 'CD'.repeat(32)];
  for (const pcr0 of [lower, upper, 'main']) await use('api', showing({ pcr0 }));
  const knownGood = new Set([`0x${lower.toUpperCase()}`, upper.toLowerCase(), 'MAIN']);
  const { split } = await impact('issuer github', { split: { claim: 'pcr0', knownGood } });
  expect(split).toMatchObject({ knownGoodUses: 2, values: [{ value: 'main' }] });
});

it('the impact report counts a data key that a compromised workload decrypted, even if 1,100 other decryptions followed', async () => {
  await use('api', { operation: 'generate-data-key', output: sealed('key') });
  await use('api', { operation: 'encrypt', output: sealed('card') });
  const names = ['key', ...Array(1100).fill('card')];
  await Promise.all(names.map((name) => use('thief', { operation: 'decrypt', input: sealed(name) })));
  expect((await impact(THIEF, { limit: 1 })).dataKeys).toMatchObject({ count: 1, untraced: 0 });
});

it('counts a JWT returned again to idempotent retries once, with its original expiry', async () => {
  for (const who of ['thief', 'api']) {
    const repeats = await use(who, { operation: 'sign-jwt', inputs: { expires: 1 } });
    for (const _ of [1, 2]) await use('thief', { operation: 'sign-jwt', performed: 'no', repeats });
  }
  expect((await impact(THIEF)).jwts).toMatchObject({ count: 0, expired: 2 });
});

it('takes the expiry of a cached JWT from the try that released it, if the first try failed', async () => {
  const repeats = await use('api', {
    operation: 'sign-jwt',
    performed: 'unknown',
    reason: 'TOKEN_UNREACHABLE',
  });
  await use('api', { operation: 'sign-jwt', performed: 'yes', repeats, inputs: { expires: 1 } });
  await use('thief', { operation: 'sign-jwt', performed: 'no', repeats });
  expect((await impact(THIEF)).jwts).toMatchObject({ count: 0, expired: 1 });
});

it('counts a data key once if several brokers released it', async () => {
  await use('api', { operation: 'generate-data-key', output: sealed('theirs') });
  await use('thief', { operation: 'generate-data-key', output: sealed('own') });
  await use('thief', { operation: 'decrypt', input: sealed('theirs') });
  const logs = [{ origin: 'a', log: log.reader.queries() }];
  const other = new AuditLogFixture();
  log = await other.open();
  for (const name of ['theirs', 'own']) await use('thief', { operation: 'decrypt', input: sealed(name) });
  logs.push({ origin: 'b', log: log.reader.queries() });
  const assessed = await assessImpact(
    logs,
    { suspects: [{ kind: 'workload', name: id('thief') }], limit: 1 },
    0,
  );
  await other.close();
  expect(assessed.map(({ report }) => report.dataKeys.count)).toEqual([2, 0]);
});

describe('encryption contexts', () => {
  const read = (encryption, more = {}) =>
    use('thief', { operation: 'decrypt', inputs: { encryption }, ...more });
  const pairs = ({ listed }) => listed.map(({ name, value, count }) => `${name}=${value} ${count}`);

  it('separates the contexts of disclosed data from those named in failed requests, and counts decryptions with no context', async () => {
    await read({ customer: 'acme' });
    await read({ customer: 'acme' }, { operation: 'generate-data-key' });
    await read({ customer: 'guess' }, { reason: 'CIPHERTEXT_INVALID' });
    await read({ customer: 'guess' }, { decision: 'deny', reason: 'POLICY_DENIED' });
    await read({ customer: 'moved' }, { operation: 're-encrypt' });
    await read({ customer: 'honest' }, { subject: id('api') });
    await use('thief', { operation: 'decrypt' });
    await use('thief', { operation: 'decrypt-raw', key: 'legacy' });
    const report = await impact(THIEF);
    expect(report.encryptionContexts).toMatchObject({
      disclosed: { count: 1, listed: [{ value: 'acme', decrypted: 1, generated: 1 }] },
      claimed: { count: 1, listed: [{ value: 'guess', count: 2 }] },
      without: 2,
    });
    expect(report).toMatchObject({ decrypted: { count: 3 }, dataKeys: { untraced: 3 } });
    expect(keysOf(report)).toContain('legacy@1 data-lost');
  });

  it('lists context values such as tenant names before per-record IDs, and counts all values even beyond the --examine limit', async () => {
    await Promise.all(
      Array.from({ length: 4200 }, (_, i) => read({ tenant: i ? 'acme' : 'rare', id: `${i}` })),
    );
    await read({ a: 'noise' }, { operation: 'generate-data-key' });
    const { disclosed } = (await impact(THIEF, { limit: 2, examine: 1 })).encryptionContexts;
    expect(pairs(disclosed)).toEqual(['tenant=acme 4199', 'tenant=rare 1']);
    expect(disclosed.count).toBe(4203);
    const total = async (filter) =>
      (await log.reader.queries().count({ kind: 'key-use', ...filter }, [])).total;
    expect(await total({ 'encryption:tenant': 'rare' })).toBe(1);
    expect(await total({ 'encryption:tenant': '' })).toBe(1);
    expect(await total({ 'encryption:constructor': '' })).toBe(4201);
  });

  it('reports a gap if it counts fewer encryption contexts than requests', async () => {
    await read({ customer: 'acme' });
    const whole = log.reader.queries();
    const count = async (filter, by, range) => {
      const counted = await whole.count(filter, by, range);
      return by.includes('encryption') ? { ...counted, groups: [] } : counted;
    };
    const { gaps } = await impact(THIEF, {}, { page: (...query) => whole.page(...query), count });
    expect(gaps).toEqual([expect.stringContaining('encryption contexts of only 0 of 1')]);
  });

  it.each(['rawCiphertext', 'addedContext'])(
    'marks the report incomplete if the suspect chose the context of a re-encryption (%s)',
    async (flag) => {
      await read({ customer: 'acme' });
      await read({ customer: 'acme' }, { operation: 're-encrypt' });
      expect((await impact(THIEF)).gaps).toEqual([]);
      const inputs = { encryption: { customer: 'acme' }, [flag]: true };
      await use('thief', { operation: 're-encrypt', inputs });
      expect((await impact(THIEF)).gaps).toEqual([expect.stringContaining('raw records')]);
    },
  );

  it('warns that a stolen key also exposes contexts that were never decrypted', async () => {
    await read({ customer: 'acme' });
    expect((await impact('key payments/jwt')).notes.join()).toContain('every encryption context');
  });
});
