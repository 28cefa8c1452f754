import { hash, randomBytes } from 'node:crypto';
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { gunzipSync } from 'node:zlib';
import { afterEach, beforeEach, describe, expect, test } from 'vitest';
import { SETTLE } from '../../../test/fakes/approvals/approval-fixture.ts';
import { MemoryCluster, once } from '../../../test/fakes/cluster/memory-cluster.ts';
import { RepeatFixture } from '../../../test/fakes/key-use/idempotency-fixture.ts';
import { failureOf } from '../../../test/fakes/key-use/key-use-fixture.ts';
import { codec } from '../../proto/codec.ts';
import { writeSnapshot } from '../../server/recovery/snapshots.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { portOf } from '../../state/sqlite/port.ts';
import { RequestRows } from '../../state/tables/request-rows.ts';
import { UsageIndex } from '../enforcement/rate-limits/usage-index.ts';
import { RetiringSecret } from './request-secret.ts';

const SECRET = Buffer.from('the secret of an earlier release');
const DAY = 86_400_000;
const KEYED_ROW = {
  subject: 'a',
  id: randomBytes(16),
  digest: randomBytes(32),
  at: 0,
  body: '{}',
  result: null,
};
const NOTHING_LOGGED = { hasKeyedDigests: () => false };

let directory: string;
let now: number;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-secret-'));
  now = 0;
});
afterEach(() => rmSync(directory, { recursive: true }));

function earlierState(name = 'state.db') {
  const store = new StateStore(join(directory, name));
  new RequestRows(store).replaceSecret(SECRET);
  // Some copies are in the main file, and some in the write-ahead log.
  store.checkpoint();
  new RequestRows(store).replaceSecret(SECRET);
  return store;
}
const filesWithSecret = () =>
  readdirSync(directory).filter((name) => readFileSync(join(directory, name)).includes(SECRET));
const secretIn = ({ store }) => new RequestRows(store).secret();
const retiring = ({ store, cluster = undefined, index = NOTHING_LOGGED }) =>
  new RetiringSecret({ store, cluster, logged: index, log: () => undefined });

async function ticks(...secrets) {
  for (let round = 0; round < 3; round++) {
    now += 60_000;
    for (const secret of secrets) await secret.tick(now);
  }
}

describe('a standalone broker', () => {
  let store: StateStore;
  beforeEach(() => {
    store = earlierState();
  });
  afterEach(() => store.close());

  test('keeps the secret while a keyed row exists, then erases it from every file', async () => {
    const rows = new RequestRows(store);
    rows.put(KEYED_ROW);
    rows.put({ ...KEYED_ROW, subject: 'b', digest: randomBytes(33), at: DAY });
    const secret = retiring({ store });
    await ticks(secret);
    expect(Buffer.from(secret.value)).toEqual(SECRET);
    rows.prune(DAY + 1);
    await ticks(secret);
    expect([secret.value, rows.secret(), filesWithSecret()]).toEqual([undefined, undefined, []]);
  });

  test.each([true, false])(
    'keeps the secret while a keyed entry is indexed (durable: %s)',
    async (isDurable) => {
      const logged = new UsageIndex(':memory:');
      const entry = (leafIndex, timeMs, bytes) => {
        const digest = randomBytes(bytes).toString('base64url');
        return {
          leafIndex,
          timeMs,
          charges: [],
          request: { subject: 'a', id: digest, digest, rule: 'r', isDurable },
        };
      };
      const read = async function* () {
        yield* [entry(0, 0, 32), entry(1, 2 * DAY, 33)];
      };
      await logged.catchUp({ origin: 'o', size: 2, read, firstLeafSince: () => 0 }, 0);
      const secret = retiring({ store, index: logged });
      await ticks(secret);
      expect(secret.value).toBeDefined();
      logged.prune(2 * DAY);
      await ticks(secret);
      expect(secret.value).toBeUndefined();
      logged.close(2, 2 * DAY);
    },
  );

  test('leaves the secret out of a backup, even while it needs it', async () => {
    await writeSnapshot(store, join(directory, 'backup'));
    expect(filesWithSecret()).toEqual(['state.db', 'state.db-wal']);
  });
});

describe('a retry of a request whose stored digest is keyed', () => {
  const policyText = () => `
version: 1
rules: [{id: once, workloads: ["${SETTLE}"], keys: [k], operations: [sign], limits: [{max: 1, per: life, by: key}]}]`;
  const fields = { key: 'k', algorithm: 'ES256', message: Buffer.from('m') };
  const request = { ...fields, requestId: Buffer.alloc(16, 1) };
  const encoded = codec('lastmile.v1.SignRequest').encode(fields);
  const keyed = hash('sha256', Buffer.concat([SECRET, Buffer.from('KeyUse.Sign\0'), encoded]), 'buffer');

  test('reuses its reservation, and a different request does not', async () => {
    const first = await RepeatFixture.start(policyText);
    await first.createKeys({ k: 'ES256' });
    await first.call('Sign', request);
    new RequestRows(first.store).replaceSecret(SECRET);
    first.store.sql('UPDATE request SET digest = ?').run(keyed);
    first.log.uses[0].inputs.request = keyed.toString('base64url');
    const next = await first.restartedAt(policyText);
    const other = next.call('Sign', { ...request, message: Buffer.from('other') });
    expect(await failureOf(other)).toMatchObject({ reason: 'REQUEST_INVALID' });
    expect(await next.call('Sign', request)).toHaveProperty('signature');
    await Promise.all([first.close(), next.close()]);
    first.remove();
  });
});

describe('a cluster', () => {
  let all: MemoryCluster;
  beforeEach(() => {
    all = new MemoryCluster(['a', 'b', 'never-started']);
  });
  afterEach(() => all[Symbol.asyncDispose]());

  async function startBoth(store) {
    const a = await all.start('a', { store });
    const b = await all.start('b', { store: new StateStore(join(directory, 'b.db')) });
    await once(a, () => a.cluster.isLeader && a.cluster.peers()[0].isLive);
    return [a, b];
  }
  async function hears(a, b, holds) {
    b.cluster.announce();
    await once(a, () => holds(a.cluster.peers()[0]));
  }
  async function retiringAt(a, b, logged = NOTHING_LOGGED) {
    const secret = retiring({ ...b, index: logged });
    await hears(a, b, ({ reports }) => 'keyedDigests' in reports);
    return secret;
  }
  const snapshotHasSecret = () => gunzipSync(all.database.content.snapshot.content).includes(SECRET);

  test('erases the secret from each replica and the snapshot, once no member holds a keyed digest', async () => {
    const [a, b] = await startBoth(earlierState());
    await portOf(RequestRows, b.store).put(KEYED_ROW);
    await a.cluster.catchUp();
    const atA = retiring(a);
    const atB = await retiringAt(a, b);
    await ticks(atA, atB);
    expect([Buffer.from(atA.value), snapshotHasSecret()]).toEqual([SECRET, true]);

    await portOf(RequestRows, a.store).prune(DAY + 1);
    await b.cluster.catchUp();
    await ticks(atB);
    await hears(a, b, ({ reports }) => reports.keyedDigests === false);
    await ticks(atA);
    await b.cluster.catchUp();
    await ticks(atB);
    await once(a, () => !snapshotHasSecret());
    expect([atA.value, atB.value, filesWithSecret()]).toEqual([undefined, undefined, []]);
    expect([secretIn(a), secretIn(b)]).toEqual([undefined, undefined]);
  });

  test('waits for a stopped member that never reported its digests', async () => {
    const [a, b] = await startBoth(earlierState());
    await all.stop(b);
    await once(a, () => a.cluster.peers()[0].hasStopped);
    const atA = retiring(a);
    await ticks(atA);
    expect(Buffer.from(secretIn(a))).toEqual(SECRET);
  });

  test('waits for a member whose log has keyed digests, but only while it runs', async () => {
    const [a, b] = await startBoth(earlierState());
    await retiringAt(a, b, { hasKeyedDigests: () => true });
    const atA = retiring(a);
    await ticks(atA);
    expect(atA.value).toBeDefined();
    await all.stop(b);
    await once(a, () => a.cluster.peers()[0].hasStopped);
    await ticks(atA);
    expect(atA.value).toBeUndefined();
  });
});
