import { beforeEach, expect, test } from 'vitest';
import { callerOf, callFor } from '../../../../test/fakes/key-use/key-use-fixture.ts';
import { METHODS } from '../../../base/methods.ts';
import { Failure } from '../../../common/errors/failure.ts';
import { codec } from '../../../proto/codec.ts';
import type { Confirmed__Output } from '../../../proto/gen/lastmile/v1/Confirmed.ts';
import type { Peer } from '../../../state/cluster/cluster.ts';
import { freshnessOf } from '../../../state/cluster/freshness.ts';
import { clusterMiddleware } from './cluster-middleware.ts';

const OPERATOR = 'spiffe://example.org/human/operator';
const FROZEN = 'spiffe://example.org/human/dismissed';
const AWAY = 'db.example.org:5432 refuses connections';
const response = codec<object, { log: { leafIndex: number } }>('lastmile.v1.FreezeResponse');
const confirmed = codec<object, Confirmed__Output>('lastmile.v1.Confirmed');
const peer = (origin: string, more: Partial<Peer> = {}): Peer => ({
  origin,
  silentMs: 100,
  hasStopped: false,
  isLive: true,
  version: 1,
  skewMs: 0,
  reports: {},
  ...more,
});

let state: {
  writeBlockedReason: string | undefined;
  unsentCount: number;
  ageMs: number;
  confirmed: Peer[];
  unconfirmed: Peer[];
};
let refused: string[];
beforeEach(() => {
  state = {
    writeBlockedReason: undefined,
    unsentCount: 0,
    ageMs: 0,
    confirmed: [peer('b')],
    unconfirmed: [],
  };
  refused = [];
});

function ask(name: string, who = OPERATOR, failure?: Failure): Promise<Uint8Array> {
  const around = clusterMiddleware({
    cluster: {
      ...state,
      origin: 'a',
      confirmed: async () => ({ confirmed: state.confirmed, unconfirmed: state.unconfirmed }),
    },
    freshness: freshnessOf({ viewAgeMs: () => state.ageMs }, () => 60_000),
    graceOf: () => 60_000,
    callerValidator: {
      rejectionReason: ({ identity }) =>
        identity.spiffeId.id === FROZEN ? new Failure('CREDENTIAL_FROZEN', 'frozen') : undefined,
      refuse: async (_caller, _call, operation, told) => {
        refused.push(operation);
        return told;
      },
    },
    hasRole: (id) => id === OPERATOR || id === FROZEN,
  });
  const handler = async () => {
    if (failure !== undefined) throw failure;
    return response.encode({ log: { leafIndex: 7 } });
  };
  return around(METHODS.find((method) => method.name === name)!, handler)(
    callerOf(who),
    callFor(),
    new Uint8Array(),
  );
}
const confirmationOf = async (name: string, who?: string) =>
  confirmed.decode(await ask(name, who)).confirmation;

test('a Freeze response lists the brokers that confirmed it and how long each other broker may keep serving without it', async () => {
  state.unconfirmed = [
    peer('c'),
    peer('d', { isLive: false, silentMs: 20_000 }),
    peer('e', { isLive: false, silentMs: 90_000, hasStopped: true }),
    peer('f', { isLive: false, silentMs: Number.POSITIVE_INFINITY }),
  ];
  expect(response.decode(await ask('Freeze')).log.leafIndex).toBe(7);
  expect(await confirmationOf('Freeze')).toMatchObject({
    confirmed: ['a', 'b'],
    takesAway: true,
    unconfirmed: [
      { origin: 'c', state: 'behind', mayGoOnSeconds: 60 },
      { origin: 'd', state: 'silent', mayGoOnSeconds: 40 },
      { origin: 'e', state: 'stopped', mayGoOnSeconds: 0 },
      { origin: 'f', state: 'never-heard', mayGoOnSeconds: 60 },
    ],
  });
});

test('responses report replication status for cluster-wide changes, but not for reads or for changes to a single broker', async () => {
  const names = ['ActivatePolicy', 'Withdraw', 'Unfreeze', 'GetStatus', 'Query', 'ReloadConfiguration'];
  const found = await Promise.all(names.map(async (name) => (await confirmationOf(name))?.takesAway));
  expect(found).toEqual([true, true, false, undefined, undefined, undefined]);
});

test("a cluster's only member says that it has not replicated a freeze", async () => {
  state = { ...state, writeBlockedReason: AWAY, unsentCount: 1, confirmed: [] };
  expect(await confirmationOf('Freeze')).toMatchObject({ confirmed: ['a'], unconfirmed: [], unsent: AWAY });
});

test('a freeze that every peer confirmed counts as replicated, although a later one is pending', async () => {
  state = { ...state, writeBlockedReason: AWAY, unsentCount: 1 };
  expect(await confirmationOf('Freeze')).toMatchObject({ unsent: '' });
});

test('reveals database errors only to callers with a role', async () => {
  state = { ...state, writeBlockedReason: AWAY, unsentCount: 1, unconfirmed: [peer('c')] };
  const workload = callerOf().identity.spiffeId.id;
  expect(await confirmationOf('Freeze')).toMatchObject({
    unsent: AWAY,
    unconfirmed: [{ state: 'not-told' }],
  });
  expect((await confirmationOf('Withdraw', workload))!.unsent).not.toContain(AWAY);
  const failure = new Failure('STATE_UNAVAILABLE', 'not now', { performed: 'unknown' });
  await expect(ask('Unfreeze', OPERATOR, failure)).rejects.toMatchObject({
    message: `not now: ${AWAY}`,
    performed: 'unknown',
  });
  for (const who of [workload, FROZEN]) await expect(ask('Withdraw', who, failure)).rejects.toBe(failure);
});

test('a broker with stale cluster state rejects and audits calls such as Unfreeze and Approve, but allows Freeze and DrainToken', async () => {
  state.ageMs = 60_001;
  for (const name of ['Unfreeze', 'SwapModule', 'Approve', 'ActivatePolicy'])
    await expect(ask(name)).rejects.toMatchObject({ reason: 'STATE_UNAVAILABLE', performed: 'no' });
  for (const name of ['Freeze', 'DrainToken', 'GetStatus', 'ListFreezes', 'ReloadConfiguration'])
    await ask(name);
  expect(refused).toEqual([
    'Admin.Unfreeze',
    'Admin.SwapModule',
    'Approvals.Approve',
    'Admin.ActivatePolicy',
  ]);
});

test('a listing is marked as stale only if its broker cannot write and has stopped following the database', async () => {
  const stalenessWhen = async (writeBlockedReason, ageMs) => {
    Object.assign(state, { writeBlockedReason, ageMs });
    const { caveat, staleness } = confirmed.decode(await ask('ListKeyVersions'));
    // Every CLI that knows `caveat` exits 5 for it.
    expect(caveat).toBe('');
    return staleness;
  };
  expect(await stalenessWhen(AWAY, 2000)).toContain('may lack recent changes');
  expect(await stalenessWhen('the standby is away', 400)).toBe('');
  expect(await stalenessWhen(undefined, 2000)).toBe('');
});

test('a listing is marked as stale while a member is absent, whose last records may be lost', async () => {
  Object.assign(state, { hold: new Failure('STATE_UNAVAILABLE', 'a broker is absent') });
  expect(confirmed.decode(await ask('ListFreezes'))).toMatchObject({
    caveat: '',
    staleness: expect.stringContaining('a member is absent'),
  });
});
