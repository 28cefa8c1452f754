import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { KeysCluster } from '../../../test/fakes/cluster/keys-cluster.ts';
import { once } from '../../../test/fakes/cluster/memory-cluster.ts';
import {
  callerOf,
  callFor,
  everyUse,
  failureOf,
  KEYS,
  KeyUseFixture,
  type UseName,
} from '../../../test/fakes/key-use/key-use-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { unknownVersionAlarms } from '../../server/status/unknown-versions.ts';
import { CAPABILITIES } from '../../state/capabilities/table.ts';
import { Dismissals } from '../../state/tables/object-dismissals.ts';
import { KeyAdministration } from '../key-administration.ts';
import { KeyLifecycle } from '../lifecycle/key-lifecycle.ts';
import { planAdoption } from './adoption.ts';
import { RestoreHolds, recordRestore } from './restore-holds.ts';
import { UnknownVersions } from './unknown-versions.ts';

const KEY = KEYS.sign;
let fixture: KeyUseFixture;
let uses: Awaited<ReturnType<typeof everyUse>>;
let unknown: UnknownVersions;
let holds: RestoreHolds;
let lifecycle: KeyLifecycle;
let administration: KeyAdministration;
let placed = 0;

beforeEach(async () => {
  fixture = new KeyUseFixture();
  uses = await everyUse(fixture);
});
afterEach(() => {
  vi.useRealTimers();
  return fixture.close();
});

/** Wires the parts as a starting broker does, short of the survey. */
function open(): void {
  const { catalog, keys, store, encryptions } = fixture;
  unknown = new UnknownVersions({ catalog, keys, peers: undefined });
  holds = new RestoreHolds({ store, catalog, keys, unknown, cluster: undefined, log: () => undefined });
  unknown.isDismissed = (object) => new Dismissals(store).has(object);
  unknown.restore = holds;
  lifecycle = new KeyLifecycle(catalog, keys, undefined, undefined, holds);
  const none = undefined;
  administration = new KeyAdministration(
    catalog,
    keys,
    encryptions,
    'lastmile/log',
    none,
    none,
    none,
    unknown,
  );
}

async function restart(): Promise<void> {
  open();
  await holds.start();
}

async function restore(): Promise<void> {
  await recordRestore(fixture.store, fixture.tokens);
  await restart();
}

function place(label: string, token = fixture.token): void {
  const { spec, purpose } = fixture.catalog.find(label.split('#')[0], 1) ?? fixture.catalog.find(KEY, 1);
  token.place({ ckaId: (++placed).toString(16).padStart(32, '0'), label, spec, purpose });
}

const outcomeOf = (work: Promise<unknown>) =>
  work.then(
    () => 'ok',
    ({ reason }) => reason,
  );
const sign = (key = KEY) => outcomeOf(uses.sign(callerOf(), callFor(), key));
const lookUp = { key: KEY, version: 0 };
const published = async (key = KEY) =>
  (await fixture.keyUse.lookup.keySet(callerOf(), callFor(), { key, version: 0 })).jwks.length;
const alarms = () => unknownVersionAlarms(unknown, 'lastmile/log', false, holds.undecided());
const create = (key: string, algorithm = 'ES256') =>
  administration.create({
    key,
    purpose: '',
    algorithms: [algorithm],
    tokens: ['one'],
    modulusBits: 0,
    verify: '',
  });

describe('a restored key whose token has a newer version', () => {
  it('only decrypts until it is resumed, also after a restart', async () => {
    for (const key of Object.values(KEYS)) place(`${key}#2`);
    await restore();
    await restart();
    const stopped: UseName[] = ['sign', 'encrypt', 'data-key', 're-encrypt', 'mac', 'verify-mac'];
    const outcomes = () => Promise.all(stopped.map((use) => outcomeOf(uses[use]())));
    expect(await outcomes()).toEqual(stopped.map(() => 'KEY_UNUSABLE'));
    expect(await outcomeOf(uses.decrypt())).toBe('ok');
    // The previous release cannot open a state with this table.
    expect(fixture.store.firstUseTables()).toEqual(['key_held']);

    for (const key of Object.values(KEYS)) await lifecycle.change('resume', key, 1);
    await restart();
    expect(await outcomes()).toEqual(stopped.map(() => 'ok'));
    expect(fixture.store.firstUseTables()).toEqual([]);
  });

  it('is in no key set, watch or export, and signs no CRL', async () => {
    place(`${KEY}#2`);
    await restore();
    const { lookup, watch, ownSigning } = fixture.keyUse;
    expect(await lookup.keySet(callerOf(), callFor(), lookUp)).toEqual({ jwks: [], active: undefined });
    expect(await outcomeOf(lookup.publicKey(callerOf(), callFor(), lookUp))).toBe('KEY_UNUSABLE');
    expect(await watch.news(callerOf(), callFor(), { cursor: '', keys: [KEY] })).toMatchObject({
      keys: [{ versions: [{ isWithdrawn: true }] }],
    });
    const version = fixture.catalog.find(KEY, 1);
    expect(ownSigning.rejectionReason({ operation: 'sign-crl', version })?.message).toContain('is held');
    expect(await unknown.holdsSchedule(KEY)).toBe(true);
    const { rollback } = CAPABILITIES['restore holds'];
    expect(rollback.uses(fixture)).toEqual([expect.stringContaining(`${KEY}@1`)]);
  });

  it.each(['adopted', 'dismissed'])('stays held once that is %s, also after another restore', async (way) => {
    place(`${KEY}#2`);
    await restore();
    const objects = unknown.known(KEY);
    if (way === 'adopted') {
      const { request, replicas } = await planAdoption(fixture, objects, []);
      await administration.adoptUnknown(request, replicas, 'deactivated');
    } else {
      await new Dismissals(fixture.store).add(objects[0]);
    }
    await restore();
    expect(await sign()).toBe('KEY_UNUSABLE');
    expect(await unknown.holdsSchedule(KEY)).toBe(true);
    const commands = commandsOf(await expectAlarm('key-versions-unknown', alarms()));
    expect(commands).toContainEqual(['keys', 'resume', `${KEY}@1`, '--reason', 'advised']);
    expect(commands).toContainEqual(['keys', 'compromise', `${KEY}@1`, '--reason', 'advised']);
    await lifecycle.change('resume', KEY, 1);
    expect([await sign(), alarms()]).toEqual(['ok', []]);
  });

  it('publishes its older versions again once every version in service is decided', async () => {
    const { catalog } = fixture;
    await catalog.changeStates([await fixture.administration.prepareNext(KEY, [])], 'active');
    await catalog.restrict(catalog.find(KEY, 1), 'deactivated');
    await fixture.administration.prepareNext(KEY, []);
    place(`${KEY}#4`);
    await restore();
    expect(await published()).toBe(0);
    await lifecycle.change('compromise', KEY, 2);
    expect(await published()).toBe(0);
    expect((await lifecycle.change('resume', KEY, 3)).state).toBe('pre-activation');
    expect([await published(), holds.undecided()]).toEqual([2, []]);
  });

  it('holds each adopted version that a still newer one replaced, until it is resumed', async () => {
    for (const version of [2, 3]) place(`${KEY}#${version}`);
    await restore();
    await lifecycle.change('resume', KEY, 1);
    for (const object of unknown.known(KEY)) {
      const { request, replicas } = await planAdoption(fixture, [object], []);
      await administration.adoptUnknown(request, replicas, 'deactivated');
    }
    await restart();
    expect([await sign(), await published()]).toEqual(['ok', 2]);
    const commands = commandsOf(await expectAlarm('key-versions-unknown', alarms()));
    expect(commands).toContainEqual(['keys', 'resume', `${KEY}@2`, '--reason', 'advised']);
    expect((await lifecycle.change('resume', KEY, 2)).state).toBe('deactivated');
    await restart();
    expect([await published(), alarms()]).toEqual([3, []]);
  });

  it('is held although the backup has only a deactivated version', async () => {
    await fixture.catalog.restrict(fixture.catalog.find(KEY, 1), 'deactivated');
    place(`${KEY}#2`);
    await restore();
    expect([await published(), holds.undecided()]).toMatchObject([0, [{ version: 1 }]]);
    await lifecycle.change('resume', KEY, 1);
    expect(await published()).toBe(1);
  });

  it('stops the requests that wait for a token when the hold begins', async () => {
    const late = fixture.tokens[1];
    place(`${KEY}#2`, late);
    late.setState('down');
    await restore();
    const gates = fixture.tokens.map((token) => token.hold('sign'));
    const signing = Array.from({ length: 40 }, () => sign());
    await gates[0].reached;
    const { waiting } = fixture.pool;
    late.login();
    await holds.survey();
    for (const { release } of gates) release();
    const refused = (await Promise.all(signing)).filter((outcome) => outcome === 'KEY_UNUSABLE');
    expect(refused.length).toBeGreaterThanOrEqual(Math.max(1, waiting));
  });
});

describe('the survey', () => {
  it('lets nothing out before it has listed the tokens that are up', async () => {
    await recordRestore(fixture.store, fixture.tokens);
    const listed = Promise.withResolvers();
    vi.spyOn(fixture.tokens[1].administration, 'list').mockReturnValue(listed.promise);
    open();
    expect([await sign(), await published()]).toEqual(['TOKEN_UNREACHABLE', 0]);
    const starting = holds.start();
    await unknown.listOnce(fixture.token);
    expect([await sign(), await outcomeOf(uses.decrypt())]).toEqual(['TOKEN_UNREACHABLE', 'ok']);
    listed.resolve({ objects: [], cursor: '' });
    await starting;
    expect([await sign(), await published(), alarms()]).toEqual(['ok', 1, []]);
  });

  it('serves a key from its other token while one is away, and looks there after a restart', async () => {
    const late = fixture.tokens[1];
    await fixture.create('app/late', 'ES256', { tokens: [late.name] });
    place(`${KEY}#2`, late);
    late.setState('down');
    await restore();
    await restart();
    expect([await sign(), await published('app/late')]).toEqual(['ok', 0]);
    late.login();
    // The operator's search comes before the next tick.
    await unknown.search([]);
    expect([await sign(), await published('app/late')]).toEqual(['KEY_UNUSABLE', 1]);
  });

  it('frees no key of a token that it cannot list, until an operator resumes it', async () => {
    for (const token of fixture.tokens)
      vi.spyOn(token.administration, 'list').mockRejectedValue(new Error('no'));
    await restore();
    expect(await sign()).toBe('TOKEN_UNREACHABLE');
    await lifecycle.change('resume', KEY, 1);
    expect(await sign()).toBe('ok');
  });

  it.each([
    ['without a restore', restart],
    ['after the survey', restore],
  ])('holds nothing for a version that appears %s', async (_, begin) => {
    await begin();
    place(`${KEY}#2`);
    await restart();
    await unknown.search([]);
    expect([await sign(), await published()]).toEqual(['ok', 1]);
  });

  it("exempts Lastmile's own keys", async () => {
    await fixture.create('lastmile/renewal-ca', 'ES256');
    place('lastmile/renewal-ca#2');
    await restore();
    expect(fixture.catalog.all().filter(({ hold }) => hold !== undefined)).toEqual([]);
  });
});

it('holds a key and resumes it at every member', async () => {
  await using all = new KeysCluster();
  const [a, b] = await all.two();
  const { spec, purpose } = await a.create('k', 'ES256');
  a.token.place({ spec, purpose, ckaId: '2'.repeat(32), label: 'k#2' });
  await recordRestore(a.store, [a.token]);
  using seen = new UnknownVersions({ catalog: a.catalog, keys: a.keys });
  using atA = new RestoreHolds({ ...a, unknown: seen });
  using atB = new RestoreHolds({ ...b, keys: { tokens: [] }, unknown: undefined });
  await atA.start();
  await once(b, () => b.catalog.find('k', 1).hold === 'superseded');
  await atB.release(b.catalog.find('k', 1));
  await once(a, () => a.catalog.find('k', 1).hold === undefined);
  expect([atA.undecided(), atB.undecided()]).toEqual([[], []]);
});

describe('a key that the backup lacks', () => {
  const importing = (label: string) =>
    administration.importKey({
      ...{ key: 'app/lost', purpose: '', algorithms: ['ES256'], verify: '' },
      ...{ token: 'one', source: { label } },
    });

  it('is listed apart, and its name is refused until it is dismissed', async () => {
    for (const label of ['app/lost#1', 'foreign', `${KEY}#2`]) place(label);
    await restore();
    const { objects, ofOtherKeys } = await unknown.search([]);
    expect([objects, ofOtherKeys]).toMatchObject([[{ key: KEY }], [{ key: 'app/lost', version: 1 }]]);
    for (const attempt of [
      () => create('app/lost'),
      () => create('app/lost', 'A256GCM'),
      () => importing('foreign'),
    ])
      expect(await failureOf(attempt())).toMatchObject({
        reason: 'CONFLICT',
        message: expect.stringContaining('backup lacks'),
      });
    await new Dismissals(fixture.store).add(ofOtherKeys[0]);
    expect((await create('app/lost')).version).toBe(2);
  });

  it('has all but its newest version held once it is adopted', async () => {
    for (const version of [1, 2]) place(`app/lost#${version}`);
    await restore();
    for (const object of unknown.known('app/lost')) {
      const { request, replicas } = await planAdoption(fixture, [object], []);
      await administration.adoptUnknown(request, replicas, 'deactivated');
    }
    await restart();
    expect([await published('app/lost'), holds.undecided()]).toMatchObject([1, [{ version: 1 }]]);
    await lifecycle.change('resume', 'app/lost', 1);
    expect(await published('app/lost')).toBe(2);
  });

  it('is refused although the listing after a restart is slow', async () => {
    place('app/lost#7');
    await restore();
    const page = await fixture.token.administration.list('');
    vi.useFakeTimers({ toFake: ['setTimeout', 'clearTimeout'] });
    const slow = new Promise((resolve) => setTimeout(resolve, 60_000, page));
    vi.spyOn(fixture.token.administration, 'list').mockReturnValue(slow);
    await restart();
    const creating = outcomeOf(create('app/lost'));
    await vi.advanceTimersByTimeAsync(60_000);
    expect(await creating).toBe('CONFLICT');
  });

  it('can be imported by its own label', async () => {
    place('app/lost#1');
    await restore();
    expect((await importing('app/lost#1')).version).toBe(1);
  });

  it('is recognised by a label without punctuation', async () => {
    const overrides = { labelFormat: 'alphanumeric' };
    Object.assign(fixture.token, { settings: { profile: 'softhsm2', overrides } });
    place('applostv1');
    await restore();
    expect((await unknown.search([])).ofOtherKeys).toMatchObject([{ key: 'applost' }]);
    expect(await outcomeOf(create('app/lost'))).toBe('CONFLICT');
  });

  it('may be on a token that has been away since the restore', async () => {
    fixture.tokens[1].setState('down');
    await restore();
    expect(await outcomeOf(create('app/new'))).toBe('TOKEN_UNREACHABLE');
    fixture.tokens[1].login();
    expect(await outcomeOf(create('app/new'))).toBe('ok');
  });

  it('is replaced at once if it is the log key', async () => {
    place('lastmile/log#1');
    await restore();
    expect((await create('lastmile/log')).version).toBe(2);
  });
});
