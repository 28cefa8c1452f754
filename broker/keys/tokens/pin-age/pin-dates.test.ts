import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { AuditLogFixture } from '../../../../test/fakes/audit/audit-log-fixture.ts';
import { StateStore } from '../../../state/sqlite/database.ts';
import { PinRows } from '../../../state/tables/pin-rows.ts';
import { KnownTokenRows, TokenRows } from '../../../state/tables/token-rows.ts';
import { ownerOf, PinDates } from './pin-dates.ts';
import { PinHistory } from './pin-history.ts';

const DAY = 86_400_000;
const START = Date.UTC(2030, 0);

let opened: AsyncDisposableStack;
let members: Broker[];
const setDay = (day: number) => vi.setSystemTime(START + day * DAY);

beforeEach(() => {
  vi.useFakeTimers({ toFake: ['Date'], now: START });
  opened = new AsyncDisposableStack();
  members = [];
});
afterEach(async () => {
  await opened.disposeAsync();
  vi.useRealTimers();
});

/** A broker's state and audit log, which get the rows and entries that every release writes. */
class Broker {
  readonly directory = mkdtempSync(join(tmpdir(), 'pin-dates-'));
  readonly store = new StateStore(':memory:');
  readonly known = new KnownTokenRows(this.store);
  readonly rows = new PinRows(this.store);
  readonly token = { name: 'a', knownSerial: 'S1', settings: { profile: 'generic', pin: { kind: 'file' } } };
  readonly versions = [];
  readonly log = vi.fn();
  audit;
  dates: PinDates;
  report = () => undefined;

  static async create(): Promise<Broker> {
    const broker = new Broker();
    opened.defer(() => rmSync(broker.directory, { recursive: true, force: true }));
    opened.defer(() => broker.store.close());
    await broker.loseLog();
    members.push(broker);
    return broker;
  }

  /** As after pruning or a restore. */
  async loseLog(): Promise<void> {
    const fixture = opened.adopt(new AuditLogFixture(), (one) => one.close());
    const after = (ms, run) => clearImmediate.bind(null, ms < 1000 ? setImmediate(run) : undefined);
    this.audit = await fixture.open({ clock: { now: () => Date.now(), after } });
  }

  async start(): Promise<void> {
    await this.dates?.close();
    for (const row of this.rows.all()) await this.#auditRow(row);
    const { known, rows, directory, log } = this;
    const queries = () => this.audit.reader.queries();
    this.dates = await PinDates.open({
      ...{ known, rows, directory, log },
      tokens: () => [this.token],
      history: new PinHistory({ queries, known, catalog: { all: () => this.versions } }),
      cluster: {
        report: (_name, value) => {
          this.report = value;
        },
        announce: () => undefined,
        peers: () =>
          members
            .filter((peer) => peer !== this)
            .map((peer) => ({ reports: { 'pin-dates': peer.report() } })),
      },
      clock: Date,
      maxAgeMs: () => 365 * DAY,
    });
    await this.dates.refresh();
  }

  async login(pin: string): Promise<void> {
    const { name, knownSerial: serial } = this.token;
    this.known.putDevice(name, { serial, firmware: '1', mode: 'unknown' });
    new TokenRows(this.store).putLoginOutcome(serial, pin, 'accepted');
    await this.#append('login-accepted', { token: serial, pin });
  }

  async change(old: string, next: string): Promise<void> {
    await this.put({ step: 'changing', old, next });
    await this.login(old);
    await this.release(old, next);
  }

  /** `old` is empty for `--use pin`. */
  async release(old: string, next: string): Promise<void> {
    await this.put({ step: 'changed', old, next, isHeld: false });
    vi.setSystemTime(Date.now() + 1);
    await this.login(next);
    await this.put({ step: 'done' });
  }

  async put(change): Promise<void> {
    const serial = this.token.knownSerial;
    const blank = { serial, number: 0, isHeld: false, step: 'none', old: '', next: '', written: '' };
    const before = this.rows.all().find((one) => one.serial === serial) ?? blank;
    const row = { ...before, ...change, number: before.number + 1 };
    this.rows.put(row);
    await this.#auditRow(row);
  }

  async declare(day: number): Promise<void> {
    await this.dates.declare(await this.dates.declaration(ownerOf(this.token), START + day * DAY));
  }

  /** Returns a text such as `old: first-use on day 0`. */
  async age(): Promise<string> {
    await this.dates.refresh();
    const { state, date } = this.dates.ageOf(this.token);
    return date ? `${state}: ${date.basis} on day ${Math.floor((date.since - START) / DAY)}` : state;
  }

  #auditRow({ serial, ...row }) {
    return this.#append('pin', { token: serial, ...row });
  }

  #append(operation: string, detail) {
    return this.audit.append({ kind: 'token', subject: 'lastmile', operation, decision: 'allow', detail });
  }
}

async function started(pin = 'A'): Promise<Broker> {
  const broker = await Broker.create();
  await broker.login(pin);
  await broker.start();
  return broker;
}

describe('on one broker', () => {
  it('a PIN is old after a year, whatever restarts, holds and releases of `pin` came in between', async () => {
    const broker = await started();
    setDay(365);
    await broker.put({ isHeld: true });
    await broker.release('', 'A');
    await broker.release('A', 'A');
    await broker.start();
    setDay(365);
    expect(await broker.age()).toBe('young: first-use on day 0');
    setDay(366);
    expect(await broker.age()).toBe('old: first-use on day 0');
  });

  it('a change sets the date once, and neither a failed change nor a repeated release does', async () => {
    const broker = await started();
    setDay(400);
    await broker.put({ step: 'changing', old: 'A', next: 'B' });
    await broker.put({ step: 'none' });
    expect(await broker.age()).toBe('old: first-use on day 0');
    await broker.change('A', 'B');
    setDay(500);
    await broker.put({ isHeld: true });
    await broker.release('A', 'B');
    await broker.start();
    expect(await broker.age()).toBe('young: changed on day 400');
  });

  it("each change with the vendor's tools counts once the token accepts `next_pin`", async () => {
    const broker = await started();
    for (const [day, old, next] of [
      [100, 'A', 'B'],
      [200, 'B', 'C'],
    ] as const) {
      setDay(day);
      await broker.release(old, next);
      expect(await broker.age()).toBe(`young: changed on day ${day}`);
    }
  });

  it('keeps the date through pruning or a restore', async () => {
    const broker = await started();
    setDay(10);
    await broker.change('A', 'B');
    await broker.release('', 'A');
    await broker.age();
    setDay(800);
    await broker.loseLog();
    await broker.start();
    expect(await broker.age()).toBe('old: changed on day 10');
  });

  it('the last declaration counts, even with an earlier date, until the next change', async () => {
    const broker = await started();
    setDay(20);
    await broker.change('A', 'B');
    await broker.declare(15);
    await broker.declare(-900);
    await broker.start();
    expect(await broker.age()).toBe('old: declared on day -900');
    setDay(21);
    await broker.change('B', 'C');
    expect(await broker.age()).toBe('young: changed on day 21');
  });

  it('a declaration that cannot be stored has no effect', async () => {
    const broker = await started();
    setDay(400);
    rmSync(broker.directory, { recursive: true });
    await expect(broker.declare(400)).rejects.toThrow('ENOENT');
    expect(await broker.age()).toBe('old: first-use on day 0');
  });

  it('stores a change once the disk allows it', async () => {
    const broker = await started();
    setDay(400);
    rmSync(broker.directory, { recursive: true });
    await broker.change('A', 'B');
    await broker.release('', 'A');
    expect(await broker.age()).toBe('young: changed on day 400');
    mkdirSync(broker.directory);
    await broker.age();
    await broker.loseLog();
    await broker.start();
    expect(await broker.age()).toBe('young: changed on day 400');
  });

  it('dates the PIN again if the file is damaged', async () => {
    const broker = await started();
    setDay(400);
    writeFileSync(join(broker.directory, 'pin-dates.json'), '{"dates":');
    await broker.start();
    expect(await broker.age()).toBe('old: first-use on day 0');
    expect(broker.log).toHaveBeenCalledWith('warn', expect.any(String), expect.anything());
  });

  it.each([
    ['exempt', { settings: { profile: 'generic', pin: { kind: 'none' } } }],
    ['exempt', { settings: { profile: 'kmsp11', pin: { kind: 'file' } } }],
    ['unused', { knownSerial: undefined }],
  ])('gives no date to a token that is %s (%j)', async (state, token) => {
    const broker = await started();
    Object.assign(broker.token, token);
    setDay(400);
    expect(await broker.age()).toBe(state);
  });
});

describe('at the upgrade of an old deployment', () => {
  it('takes the last change from the audit log, and otherwise the first entry', async () => {
    const broker = await Broker.create();
    await broker.login('A');
    setDay(1000);
    await broker.start();
    expect(await broker.age()).toBe('old: first-use on day 0');
    // The broker is rolled back, and upgraded again.
    await broker.dates.close();
    await broker.change('A', 'B');
    await broker.release('', 'A');
    setDay(1100);
    await broker.start();
    expect(await broker.age()).toBe('young: changed on day 1000');
  });

  it.each<[string, (broker: Broker) => unknown]>([
    ['first-use', ({ known }) => known.putKnownSerial('a', 'label', 'S1')],
    [
      'first-use',
      ({ versions }) =>
        versions.push({
          createdAt: new Date().toISOString(),
          objects: [{ tokenSerial: 'S1' }],
          takenOff: [],
        }),
    ],
    ['changed', (broker) => broker.change('A', 'B')],
  ])('takes a %s from the state if the log is pruned (%#)', async (basis, leaveTrace) => {
    const broker = await Broker.create();
    await leaveTrace(broker);
    setDay(1000);
    await broker.loseLog();
    await broker.login('B');
    await broker.start();
    expect(await broker.age()).toBe(`old: ${basis} on day 0`);
  });

  it('does not date a new token by the older keys that were cloned onto it', async () => {
    const broker = await Broker.create();
    const objects = [{ tokenSerial: 'S0' }, { tokenSerial: 'S1', isRestored: true }];
    broker.versions.push({ createdAt: new Date().toISOString(), objects, takenOff: [] });
    setDay(1000);
    await broker.start();
    expect(await broker.age()).toBe('young: first-use on day 1000');
  });
});

describe('a token', () => {
  it('keeps its date under a new name, and passes it to the device that replaces it', async () => {
    const broker = await started();
    setDay(400);
    broker.token.name = 'renamed';
    await broker.login('A');
    expect(await broker.age()).toBe('old: first-use on day 0');
    broker.token.knownSerial = 'S2';
    await broker.login('A');
    expect(await broker.age()).toBe('old: first-use on day 0');
    Object.assign(broker.token, { name: 'new', knownSerial: 'S3' });
    await broker.login('C');
    expect(await broker.age()).toBe('young: first-use on day 400');
  });

  it('inherits no change that another device had after its own first use', async () => {
    const broker = await Broker.create();
    await broker.login('A');
    broker.token.knownSerial = 'S2';
    setDay(300);
    await broker.change('A', 'B');
    broker.token.knownSerial = 'S1';
    setDay(400);
    await broker.start();
    expect(await broker.age()).toBe('old: first-use on day 0');
  });
});

describe('a wrong clock', () => {
  it.each<[string, (broker: Broker) => Promise<void>]>([
    ['declared', (broker) => broker.declare(2)],
    ['changed', (broker) => broker.change('B', 'C')],
  ])('leaves a date in the future, until the PIN is %s', async (basis, remedy) => {
    const broker = await started();
    setDay(3000);
    await broker.change('A', 'B');
    await broker.age();
    setDay(2);
    expect(await broker.age()).toBe('future: changed on day 3000');
    await remedy(broker);
    await broker.age();
    setDay(3001);
    await broker.start();
    expect(await broker.age()).toBe(`old: ${basis} on day 2`);
  });

  it('moves no date, and an entry from 1970 is no first use', async () => {
    const broker = await started();
    vi.setSystemTime(DAY);
    await broker.start();
    const newcomer = await started();
    setDay(1);
    expect([await newcomer.age(), await broker.age()]).toEqual(Array(2).fill('young: first-use on day 0'));
  });
});

describe('in a cluster', () => {
  it('a new member learns the old date, and keeps it when the others have gone', async () => {
    const first = await started();
    setDay(400);
    const second = await started();
    expect([await second.age(), await first.age()]).toEqual(Array(2).fill('old: first-use on day 0'));
    members = [];
    await second.start();
    expect(await second.age()).toBe('old: first-use on day 0');
  });

  it('a member that follows a change late, or never had the old PIN, does not renew the date', async () => {
    const first = await started();
    const late = await started();
    setDay(10);
    await first.change('A', 'B');
    await first.age();
    setDay(300);
    await late.release('A', 'B');
    const fresh = await Broker.create();
    await fresh.release('A', 'B');
    await fresh.start();
    for (const member of [late, fresh, first]) expect(await member.age()).toBe('young: changed on day 10');
  });

  it('shares a declaration, but not with another role, and ignores a report that it cannot read', async () => {
    const first = await started();
    const second = await started();
    const limited = await Broker.create();
    limited.token.settings.role = 'crypto-user';
    await limited.start();
    members.push({
      report: () => [null, { serial: 'S1', role: 'user', since: 9e15, basis: 'changed', revision: 9e15 }],
    });
    members.push({ report: () => 'text' });
    setDay(400);
    await first.declare(390);
    expect(await second.age()).toBe('young: declared on day 390');
    expect(await limited.age()).toBe('old: first-use on day 0');
  });
});
