import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { RotatingFixture } from '../../../test/fakes/key-use/rotating-fixture.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { adoptedKeyAlarms } from '../../server/status/adopted-keys.ts';
import { unknownVersionAlarms } from '../../server/status/unknown-versions.ts';
import { KeyAdministration } from '../key-administration.ts';
import { rotationBlocker } from '../rotation/bulk/sources.ts';
import { planAdoption } from './adoption.ts';
import { UnknownVersions } from './unknown-versions.ts';

const KEY = 'app/k';
const SIGNING = { purpose: 'sign', algorithms: ['ES256'], verify: '' };
let fixture: RotatingFixture;
let unknown: UnknownVersions;
let placed = 0;

beforeEach(async () => {
  fixture = new RotatingFixture();
  vi.spyOn(performance, 'now').mockImplementation(() => Date.now());
  await fixture.keys.create(KEY, 'ES256');
  await start();
});
afterEach(async () => {
  // The fake counts a short CKA_ID as misuse, whatever the profile.
  for (const { misuse } of fixture.keys.tokens)
    expect(misuse.splice(0).filter((one) => !one.startsWith('CKA_ID'))).toEqual([]);
  await fixture.close();
  vi.restoreAllMocks();
});

async function start(more: Partial<ConstructorParameters<typeof UnknownVersions>[0]> = {}): Promise<void> {
  const { catalog, keys, encryptions } = fixture.keys;
  unknown = new UnknownVersions({ catalog, keys, ...more });
  const administration = new KeyAdministration(
    catalog,
    keys,
    encryptions,
    'lastmile/log',
    undefined,
    undefined,
    undefined,
    unknown,
  );
  Object.assign(fixture.keys, { administration, unknownVersions: unknown });
  await fixture.start();
}

function place(label: string, ckaId = (++placed).toString(16).padStart(32, '0')): string {
  fixture.keys.token.place({ ckaId, label, spec: fixture.keys.catalog.find(KEY, 1)!.spec, purpose: 'sign' });
  return ckaId;
}

async function tick(afterMs = 0): Promise<void> {
  await fixture.pass(afterMs);
  await unknown.tick();
  await fixture.pass(0);
}

const prepare = async () => (await fixture.keys.administration.prepareNext(KEY, [])).version;
const alerted = () => [...(unknown.alerts().get(KEY) ?? [])];
const spyOnList = () => vi.spyOn(fixture.keys.token.administration, 'list');
const useRandomLabels = () =>
  Object.assign(fixture.keys.token, { settings: { profile: 'softhsm2', overrides: { idBytes: 2 } } });

describe('a new version', () => {
  it('skips unknown versions whose predecessors were destroyed, which stay reported', async () => {
    place(`${KEY}#7`);
    expect(await prepare()).toBe(8);
    expect(alerted()).toEqual([7]);
    expect(await unknown.holdsSchedule(KEY)).toBe(false);
  });

  it('skips labels that appeared after the listing, even duplicates', async () => {
    await tick();
    for (const version of [2, 3, 3]) place(`${KEY}#${version}`);
    expect(await prepare()).toBe(4);
  });

  it('does not follow a huge number, or stop at many labels', async () => {
    await tick();
    place(`${KEY}#999999999`);
    for (let version = 2; version < 50; version++) place(`${KEY}#${version}`);
    expect(await prepare()).toBe(50);
  });

  it('waits for a slow listing where labels have a random part', async () => {
    useRandomLabels();
    place(`${KEY}#2~0123abcd`, '0102');
    const page = await fixture.keys.token.administration.list('');
    spyOnList().mockReturnValue(new Promise((resolve) => setTimeout(resolve, 60_000, page)));
    const preparing = prepare();
    await fixture.pass(60_000);
    expect(await preparing).toBe(3);
  });

  it('replaces a compromised key although the listing never ends', async () => {
    useRandomLabels();
    spyOnList().mockReturnValue(new Promise(() => undefined));
    const { catalog } = fixture.keys;
    await catalog.restrict(catalog.find(KEY, 1)!, 'compromised');
    void fixture.rotating.rotations.replaceLost({
      key: KEY,
      version: 1,
      wasActive: true,
      by: 'lastmile',
      reason: 'leak',
    });
    await fixture.pass(0);
    await fixture.pass(2000);
    expect(fixture.inUse(KEY)).toBe(2);
  });

  it('asks to rotate a key that an adoption leaves without an active version, unless it is then given up', async () => {
    const { catalog, administration } = fixture.keys;
    const alarms = () => adoptedKeyAlarms(catalog, fixture.rotating.rotations);
    place(`${KEY}#2`);
    await tick();
    const { request, replicas } = await planAdoption(fixture.keys, unknown.known(KEY), []);
    await administration.adoptUnknown(request, replicas, 'deactivated');
    expect(alarms()).toEqual([]);
    await catalog.restrict(catalog.find(KEY, 1), 'deactivated');
    const alarm = await expectAlarm('key-inactive-after-adoption', alarms());
    expect(commandsOf(alarm)).toEqual([['keys', 'rotate', KEY, '--reason', 'advised']]);
    await fixture.admin('RotateKey', { key: KEY, reason: 'advised' });
    expect([fixture.inUse(KEY), alarms()]).toEqual([3, []]);
    await catalog.restrict(catalog.find(KEY, 3), 'deactivated');
    expect(alarms()).toEqual([]);
  });

  it('replaces a compromised version in a bulk plan although a newer one was adopted', async () => {
    const { catalog, administration, freezes } = fixture.keys;
    place(`${KEY}#2`);
    await tick();
    const { request, replicas } = await planAdoption(fixture.keys, unknown.known(KEY), []);
    await administration.adoptUnknown(request, replicas, 'deactivated');
    await catalog.restrict(catalog.find(KEY, 1)!, 'compromised');
    const sources = { catalog, administration, freezes, terms: () => undefined } as never;
    expect(rotationBlocker({ key: KEY, algorithm: '' }, undefined, {} as never, sources)).toBeUndefined();
  });

  it('skips the versions of an earlier key with that name, without an alert', async () => {
    place('app/new#1');
    const created = await fixture.keys.administration.create({
      ...SIGNING,
      key: 'app/new',
      tokens: [],
      modulusBits: 0,
    });
    expect(created.version).toBe(2);
    expect(unknown.alerts().size).toBe(0);
  });

  it.each([
    [`${KEY}#2`, 2],
    [`${KEY}#3`, 3],
    ['foreign', 4],
  ])('imported from the label %s gets number %i', async (label, number) => {
    for (const one of [`${KEY}#2`, `${KEY}#3`, 'foreign']) place(one);
    const options = { ...SIGNING, key: KEY, token: 'one', isNext: true, source: { label } };
    expect((await fixture.keys.administration.importKey(options)).version).toBe(number);
  });
});

describe('a scheduled rotation', () => {
  async function becomeDue(): Promise<void> {
    fixture.policyIs(`keys: [{ id: daily, keys: [${KEY}], rotation: { every: 30d } }]\n`);
    vi.setSystemTime(Date.now() + 31 * 86_400_000);
    await fixture.pass(60_000);
  }
  const numbers = () => fixture.keys.catalog.versions(KEY).map(({ version }) => version);

  it('is held until the newer version is dismissed, and then skips its number', async () => {
    const begin = vi.spyOn(fixture.rotating.rotations, 'begin');
    place(`${KEY}#2`);
    await becomeDue();
    expect(begin).not.toHaveBeenCalled();
    unknown.isDismissed = () => true;
    await fixture.pass(60_000);
    expect(numbers()).toEqual([1, 3]);
    expect(alerted()).toEqual([]);
  });

  it('gives way to a manual one when a token returns with a newer version', async () => {
    place(`${KEY}#2`);
    fixture.keys.token.setState('down');
    await becomeDue();
    fixture.keys.token.login();
    await fixture.pass(60_000);
    expect(numbers()).toEqual([1]);
    await fixture.rotating.rotations.begin({ key: KEY, by: 'alice', reason: 'reverted' });
    expect(numbers()).toEqual([1, 3]);
  });

  it('is held by a failed listing only where labels have a random part', async () => {
    spyOnList().mockRejectedValue(new Error('broken'));
    expect(await unknown.holdsSchedule(KEY)).toBe(false);
    useRandomLabels();
    expect(await unknown.holdsSchedule(KEY)).toBe(true);
    expect(warningsOf(unknownVersionAlarms(unknown, 'lastmile/log')).join()).toContain(
      'cannot list token one',
    );
    await expectAlarm('token-unlisted', unknownVersionAlarms(unknown, 'lastmile/log', true));
  });
});

describe('the background listing', () => {
  it('runs once for each login, and warns before any rotation is due', async () => {
    const list = spyOnList();
    const ckaId = place(`${KEY}#5`);
    await tick();
    await tick();
    expect(list).toHaveBeenCalledTimes(1);
    expect(warningsOf(unknownVersionAlarms(unknown, 'lastmile/log')).join()).toMatch(
      /app\/k.*freezes and guess counts.*keys unknown/,
    );
    await expectAlarm('key-versions-unknown', unknownVersionAlarms(unknown, 'lastmile/log', true));
    fixture.keys.token.remove(ckaId);
    fixture.keys.token.login();
    await tick();
    expect(warningsOf(unknownVersionAlarms(unknown, 'lastmile/log'))).toEqual([]);
  });

  it('reports a number that was used again while its token was unreachable, and refuses to adopt it', async () => {
    const { catalog } = fixture.keys;
    const first = catalog.find(KEY, 1)!;
    const objects = [{ ...first.objects[0]!, tokenSerial: 'elsewhere', ckaId: 'ee'.repeat(16) }];
    await catalog.add({ ...first, id: `${KEY}#2`, version: 2, objects });
    place(`${KEY}#1`);
    place(`${KEY}#2`);
    await tick();
    expect(alerted()).toEqual([2]);
    await expect(planAdoption(fixture.keys, unknown.known(KEY), [])).rejects.toThrow('has taken the number');
  });

  it('backs off across logins after a failure', async () => {
    const list = spyOnList().mockRejectedValue(new Error('the worker crashed'));
    for (let logins = 0; logins < 10; logins++) {
      fixture.keys.token.login();
      await tick(5000);
    }
    expect(list).toHaveBeenCalledTimes(3);
  });

  it("ignores this broker's unfinished objects", async () => {
    const ckaId = place(`${KEY}#2`);
    await start({ unfinished: { has: (one) => one === ckaId, hasDeleted: () => false } });
    expect(await unknown.search([])).toEqual({ objects: [], ofOtherKeys: [], unsearched: [] });
  });

  it('keeps the findings of an unreachable token, which a search names', async () => {
    place(`${KEY}#2`);
    await tick();
    fixture.keys.token.setState('down');
    expect(await unknown.search([])).toMatchObject({
      objects: [{ version: 2 }],
      unsearched: [{ token: 'one' }],
    });
  });

  it('alerts in a cluster only for objects that remain once the catalog is current', async () => {
    const catchUp = vi.fn(async () => undefined).mockRejectedValueOnce(new Error('no database'));
    await start({ peers: { catchUp } });
    const abandoned = place(`${KEY}#2`);
    place(`${KEY}#3`);
    await tick();
    await tick(30_000);
    expect(alerted()).toEqual([]);
    fixture.keys.token.remove(abandoned);
    await tick(5000);
    expect(alerted()).toEqual([3]);
  });
});
