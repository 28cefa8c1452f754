import { afterEach, expect, it, vi } from 'vitest';
import { parse } from 'yaml';
import { loadPolicy } from '../../../policy/load/load.ts';
import { acceptReads, schedule } from '../../../test/fakes/cluster/accepted-reads.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import type { StoredData } from '../../state/capabilities/row.ts';
import { CAPABILITY_NAMES } from '../../state/capabilities/table.ts';
import { StateStore } from '../../state/sqlite/database.ts';
import { ApprovalRows } from '../../state/tables/approval-rows.ts';
import { DestructionRows } from '../../state/tables/destruction-rows.ts';
import { FormatRows } from '../../state/tables/format-rows.ts';
import { hasSetting, parseConfig } from '../config/config.ts';
import { UpgradeControl } from './control.ts';
import { OFFERED_CAPABILITIES } from './rollback.ts';

const FLAGS = { readsCompressed: true, readsSeats: true, readsSwitchedOver: true, enforcesCutOffs: true };
/** What releases 0.1.0 to 0.5.0 offer, and a build that only lists its capabilities. */
const OFFERS = [
  {},
  { indexFormat: 6 },
  { indexFormat: 7, readsCompressed: true },
  { indexFormat: 8, readsCompressed: true },
  { indexFormat: 8, ...FLAGS },
  { features: Reflect.get(OFFERED_CAPABILITIES, 'features') },
];
/** The previous program does not exist, so a permitted rollback fails at the next check. */
const PERMITTED = 'the previous build cannot be run';

type Use = (data: StoredData) => unknown;
afterEach(() => vi.restoreAllMocks());

async function rollBack(offer: object, use: Use) {
  const store = new StateStore(':memory:');
  const ignore = () => undefined;
  const control = new UpgradeControl({
    installed: 'new',
    program: 'new',
    isProduction: false,
    stop: ignore,
    log: ignore,
  });
  control.markAsNewBroker({ id: '1', program: 'new', previous: 'absent', ...offer }, '');
  control.storedData = {
    store,
    freezes: { cutOffWorkloads: () => [], list: () => [] },
    catalog: { all: () => [] },
    activePolicy: async () => undefined,
    isLogCompressed: async () => false,
    hasSetting: () => false,
  };
  await use(control.storedData);
  const { noWayBack, rollbackWarnings } = await control.describe();
  const blocks = await control.replace('previous').catch(String);
  store.close();
  return { ends: noWayBack, blocks, warns: rollbackWarnings.join('\n') };
}

function key(fields: object): Use {
  const version = {
    name: 'k',
    state: 'active',
    stateSince: '',
    algorithms: [],
    spec: { type: 'ec' },
    ...fields,
  };
  return ({ catalog }) => Object.assign(catalog, { all: () => [version] });
}

function policy(fields: object): Use {
  const loaded = loadPolicy(Buffer.from(JSON.stringify({ version: 1, rules: [], ...fields })), {});
  return (data) => Object.assign(data, { activePolicy: async () => loaded });
}

const rule = (fields: object) =>
  policy({
    rules: [
      { id: 'r', workloads: ['spiffe://example.org/a'], keys: ['k/*'], operations: ['sign'], ...fields },
    ],
  });
const request = (query: 'hasSeats' | 'hasMember' | 'hasBoundOrManifest') => () =>
  vi.spyOn(ApprovalRows.prototype, query).mockReturnValue(true);

it.each<[string, 'ends' | 'blocks' | 'warns', number, Use]>([
  ['an ES256 key', 'ends', 2, key({ name: 'lastmile/log' })],
  ['compressed files', 'ends', 3, (data) => Object.assign(data, { isLogCompressed: async () => true })],
  ['switched over', 'ends', 5, ({ store }) => new FormatRows(store).switchOver()],
  ['`bind`', 'blocks', 3, request('hasBoundOrManifest')],
  ['a quorum with `all`', 'blocks', 5, request('hasSeats')],
  ['a quorum with `any`', 'blocks', 6, request('hasMember')],
  ['a quorum with `wait`', 'blocks', 6, request('hasMember')],
  ['`retire`', 'blocks', 4, policy({ keys: [{ id: 'k', keys: ['k'], retire: { after: '30d' } }] })],
  ['`limits.zone`', 'blocks', 5, rule({ limits: [{ max: 1, per: 'month', zone: 'UTC', by: 'key' }] })],
  ['`claim-key`', 'blocks', 5, rule({ operations: ['claim-key'] })],
  ['`emergency`', 'blocks', 6, rule({ emergency: true })],
  ['`except-emergency`', 'blocks', 6, rule({ effect: 'deny', 'except-emergency': true })],
  [
    'quarterly and yearly',
    'blocks',
    6,
    rule({ limits: [{ max: 1, per: 'quarter', zone: 'UTC', by: 'key' }] }),
  ],
  [
    'yearly limits',
    'blocks',
    6,
    policy({ limits: { unused: { max: 1, per: 'year', zone: 'UTC', by: 'key' } } }),
  ],
  ['ES256K keys', 'warns', 3, key({ algorithms: ['ES256K'] })],
  ['retired key versions', 'warns', 4, key({ state: 'deactivated', stateMark: 'retired' })],
  [
    'a frozen credential',
    'warns',
    4,
    ({ freezes }) => Object.assign(freezes, { list: () => [{ credentialKeys: ['ab'] }] }),
  ],
  [
    'the cut-off of api',
    'warns',
    5,
    ({ freezes }) => Object.assign(freezes, { cutOffWorkloads: () => ['api'] }),
  ],
  ['pool keys', 'warns', 5, key({ name: 'k/pool-es256-000001' })],
])(
  '"%s" %s in a rollback to a release before 0.%i.0, and only if used',
  async (text, effect, release, use) => {
    const unused = await rollBack({}, key({}));
    expect(unused[effect]).not.toContain(text);
    for (const offer of OFFERS.slice(0, release - 1)) {
      const outcome = await rollBack(offer, use);
      expect(outcome[effect]).toContain(text);
      expect(outcome.blocks).toContain(effect === 'warns' ? PERMITTED : text);
    }
    for (const offer of OFFERS.slice(release - 1)) {
      const outcome = await rollBack(offer, use);
      expect(outcome[effect]).not.toContain(text);
      expect(outcome.blocks).toContain(PERMITTED);
    }
  },
);

it('warns that 0.4.0 logs digests of plaintexts, and of nothing in a plain rollback to 0.5.0', async () => {
  expect((await rollBack(OFFERS[3], key({}))).warns).toContain('guesses at plaintexts');
  expect((await rollBack(OFFERS[4], key({}))).warns).toBe('');
});

const OFFER_OF_0_6 = { indexFormat: 8, ...FLAGS, features: ['destruction-holds'] };
const REFUSED = { refusals: [{ workload: 'w', at: '', scheduledAt: '' }] };

function destruction(purpose: string, dueAt: number, more: object = {}): Use {
  return (data) => {
    key({ version: 1, purpose, state: 'destroy-scheduled' })(data);
    new DestructionRows(data.store).put({
      key: 'k',
      version: 1,
      dueAt,
      abandoned: 0,
      done: [],
      by: '',
      reason: '',
      ...more,
    });
  };
}

it.each<[string, Use]>([
  ['accepted reads', ({ store }) => schedule(store).then(() => acceptReads(store))],
  ['an overdue encryption version', destruction('encrypt', 0)],
  ['an overdue MAC version', destruction('mac', 0)],
])('refuses a rollback to 0.6.0 or earlier with %s, and names the remedy once', async (_, use) => {
  for (const offer of [OFFER_OF_0_6, OFFERS[4]]) {
    expect((await rollBack(offer, use)).blocks.match(/keys resume k@1/g)).toHaveLength(1);
  }
  expect((await rollBack(OFFERED_CAPABILITIES, use)).blocks).toContain(PERMITTED);
});

it.each<[string, Use]>([
  ['is not due', destruction('mac', Number.MAX_SAFE_INTEGER)],
  ['is of a signing version', destruction('sign', 0)],
  ['a refused read holds', destruction('mac', 0, REFUSED)],
  ['ignores reads', destruction('mac', 0, { despiteReads: true })],
])('allows a rollback to 0.6.0 with a destruction that %s', async (_, use) => {
  expect((await rollBack(OFFER_OF_0_6, use)).blocks).toContain(PERMITTED);
});

it('offers the flags that release 0.5.0 reads', () => {
  expect(OFFERED_CAPABILITIES).toMatchObject(FLAGS);
});

it('blocks a rollback to 0.6.0 while a rule has `operations: [all]`', async () => {
  const use = rule({ effect: 'deny', operations: ['all'] });
  expect((await rollBack(OFFER_OF_0_6, use)).blocks).toContain('`operations: [all]`');
  expect((await rollBack(OFFERS[5], use)).blocks).toContain(PERMITTED);
});

it('blocks a rollback to 0.8.0 while a rule has `networks`', async () => {
  const older = { features: OFFERS[5].features.filter((name) => name !== 'networks') };
  const use = rule({ networks: ['10.0.0.0/8'] });
  expect((await rollBack(older, use)).blocks).toContain('`networks`');
  expect((await rollBack(older, rule({}))).blocks).toContain(PERMITTED);
  expect((await rollBack(OFFERS[5], use)).blocks).toContain(PERMITTED);
});

it.each([
  ['pin_max_age', { pin_max_age: '365d' }],
  ['accepted_risks.pin-old', { accepted_risks: { 'pin-old': { a: 'why' } } }],
])('blocks a rollback to 0.8.0 while lastmile.yaml has `%s`', async (key, more) => {
  const features = CAPABILITY_NAMES.filter((name) => name !== 'PIN ages');
  const settings = (added: object): Use => {
    const tokens = [{ name: 'a', module: '/m.so', label: 'a', pin: { file: 'pin' } }];
    const text = JSON.stringify({ ...parse(SMALLEST_CONFIG), tokens, ...added });
    const config = parseConfig(Buffer.from(text), { file: '/nowhere/lastmile.yaml' });
    return (data) => Object.assign(data, { hasSetting: (...path) => hasSetting(config, path) });
  };
  expect((await rollBack({ features }, settings(more))).blocks).toContain(`\`${key}\`: remove it`);
  expect((await rollBack({ features }, settings({}))).blocks).toContain(PERMITTED);
  expect((await rollBack(OFFERED_CAPABILITIES, settings(more))).blocks).toContain(PERMITTED);
});
