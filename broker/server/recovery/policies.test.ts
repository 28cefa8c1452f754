// @module-tag heavy

import {
  cpSync,
  mkdirSync,
  mkdtempSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { ALICE, ONE as GOVERNED, hashOf, People } from '../../../test/fakes/approvals/governance-fixture.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { commandsOf, expectAlarm } from '../../../test/fakes/monitoring/alarms.ts';
import { flawedRule, soundRule } from '../../../test/fakes/policy/findings.ts';
import { ruleOf, withTenants } from '../../../test/fakes/policy/tenant-policy.ts';
import { warningsOf } from '../../common/alarms/alarm.ts';
import { KeyCatalog } from '../../keys/key-catalog.ts';
import { Replica } from '../../state/cluster/replica.ts';
import { openState } from '../../state/open-state.ts';
import type { StateStore } from '../../state/sqlite/database.ts';
import { asPort, portOf } from '../../state/sqlite/port.ts';
import { ActivationRows } from '../../state/tables/activation-rows.ts';
import { KeyRows } from '../../state/tables/key-rows.ts';
import { LogRows } from '../../state/tables/log-rows.ts';
import { PolicyRows } from '../../state/tables/policy-rows.ts';
import { acceptLog } from '../backup/accept-log.ts';
import { createBackup } from '../backup/create.ts';
import { discardHistory } from '../backup/discard-history.ts';
import { leaveCluster } from '../backup/leave-cluster.ts';
import type { RestoreOptions } from '../backup/reports.ts';
import { restore } from '../backup/restore.ts';
import { loadConfig } from '../config/config.ts';
import { compressPolicy } from '../policy/cluster/policy-compression.ts';
import { PolicyHistory } from '../policy/history.ts';
import { PolicyHolder } from '../policy/policy-holder.ts';
import { RecoveryHold } from '../policy/recovery-hold.ts';
import { claimLogFormat } from '../upgrade/log-format.ts';
import { openSignedLog } from '../wiring/signed-log.ts';
import { clusterPolicyIn } from './policies.ts';

const policyOf = (id: string): string =>
  `version: 1\nrules: [{id: ${id}, workloads: ["spiffe://example.org/${id}"], keys: [k], operations: [sign]}]\n`;
const OLD = policyOf('contractor');
const STORED = policyOf('builder');
const LATER = policyOf('later');
const LAST = policyOf('last');

let directory: string;
let configPath: string;
let running = new AsyncDisposableStack();
let store: StateStore;
let people: People;
let holder: PolicyHolder;

const at = (name: string): string => join(directory, name);
const putFile = (text: string): void => writeFileSync(at('policy.yaml'), text);
const remove = (name: string): void => rmSync(at(name), { recursive: true, force: true });
const stop = (): Promise<void> => running.disposeAsync();
const stateOf = () => ({ active: holder.current.hash, refusal: holder.refusal });
const green = (text: string) => ({ active: hashOf(text), refusal: '' });
const held = (text: string) => ({ active: hashOf(text), refusal: expect.stringContaining('superseded') });

function configure(origin: string): void {
  const tokens = 'tokens: [{name: a, module: /m.so, label: a, pin: {file: pin}}]';
  writeFileSync(configPath, SMALLEST_CONFIG.replace('example.org/lastmile', origin) + tokens);
}

/** The name is too long for the temporary file that replaces it, which stops root too. */
function makeReadOnly(): void {
  renameSync(at('policy.yaml'), at('p'.repeat(255)));
  symlinkSync('p'.repeat(255), at('policy.yaml'));
}

/** Starts the policy of a standalone broker, on a real state and log. */
async function start() {
  await stop();
  running = new AsyncDisposableStack();
  const config = loadConfig(configPath);
  const log = () => undefined;
  store = running.adopt(await openState(config.state), (open) => open.close());
  await claimLogFormat(config.audit.directory);
  const catalog = await KeyCatalog.open(portOf(KeyRows, store));
  const { audit } = running.adopt(await openSignedLog({ config, store, catalog, log }), (open) =>
    open.close(),
  );
  holder = await PolicyHolder.open({
    file: config.policy,
    history: await PolicyHistory.open(at('state/policies')),
    hold: await RecoveryHold.open(at('state/policies')),
    administrators: [ALICE],
    trustDomain: 'example.org',
    audit,
    store: asPort(new PolicyRows(store)),
    approvals: () => people,
    log,
  });
  running.defer(() => holder.close());
  running.defer(() => new LogRows(store).putProgress('state', audit.size));
  return stateOf();
}

async function apply(...texts: string[]) {
  for (const text of texts) {
    putFile(text);
    await holder.reload();
  }
  return stateOf();
}

async function activate(text: string) {
  await holder.activate(hashOf(text), ALICE);
  return stateOf();
}

/** Takes a backup, and then applies the policies `later`. */
async function backUp(...later: string[]): Promise<void> {
  await stop();
  remove('backup');
  await createBackup({ configPath, directory: at('backup'), snapshot: undefined });
  if (later.length === 0) return;
  await start();
  await apply(...later);
  await stop();
}

async function restoreWith(file: string, options: Partial<RestoreOptions> = {}) {
  putFile(file);
  remove('state');
  remove('old-log');
  if (!options.keepLog) renameSync(at('audit'), at('old-log'));
  const none = {
    verifierKeys: undefined,
    keepLog: false,
    state: undefined,
    log: undefined,
    entries: undefined,
  };
  const report = await restore({ configPath, backup: at('backup'), reason: 'lost', ...none, ...options });
  configure(report.origin);
  return report;
}

async function joinCluster(...activated: string[]): Promise<void> {
  const rows = new ActivationRows(store);
  for (const text of activated) {
    const blank = { before: '', by: '', why: '', origin: '', differences: [], furtherDifferences: 0 };
    const inForce = { ...blank, id: text, hash: hashOf(text), way: 'at-once' } as const;
    rows.change({ number: rows.number() + 1, inForce }, await compressPolicy(Buffer.from(text)));
  }
  new Replica(store).found('cluster');
  await stop();
}

function leaveWith(file: string) {
  putFile(file);
  return leaveCluster({ configPath, reason: 'alone', isNothingLost: true });
}

beforeEach(async () => {
  directory = mkdtempSync(join(tmpdir(), 'lastmile-recovered-'));
  configPath = at('lastmile.yaml');
  people = new People();
  configure('example.org/lastmile');
  for (const name of ['bundle.pem', 'broker.pem', 'broker.key']) writeFileSync(at(name), '', { mode: 0o600 });
  for (const name of ['state', 'audit']) mkdirSync(at(name), { mode: 0o700 });
  putFile(OLD);
  await start();
  await apply(STORED);
});
afterEach(async () => {
  await stop();
  rmSync(directory, { recursive: true });
});

it.each([
  ['a restore', () => backUp().then(() => restoreWith(OLD))],
  ['a restore that keeps the log', () => backUp().then(() => restoreWith(OLD, { keepLog: true }))],
  ['leaving a cluster', () => joinCluster(STORED).then(() => leaveWith(OLD))],
])('after %s, no start, reload or amendment activates a superseded file', async (_, recover) => {
  expect(await recover()).toMatchObject({ supersededPolicyFile: hashOf(OLD) });
  expect(await start()).toEqual(held(STORED));
  await expect(holder.reload()).rejects.toThrow('superseded');
  await expect(holder.amend(() => Buffer.from(LATER), ALICE)).rejects.toThrow('unapplied change');
  await expect(apply('invalid')).rejects.toThrow('policy refused');
  putFile(OLD);
  expect(await start()).toEqual(held(STORED));
});

describe('after a restore', () => {
  beforeEach(() => backUp());

  it.each([
    ['the stored policy', STORED],
    ['an unknown policy', LATER],
  ])('a file with %s applies, and a later revert does too', async (_, text) => {
    expect(await restoreWith(text)).not.toHaveProperty('supersededPolicyFile');
    expect(await start()).toEqual(green(text));
    expect(await apply(OLD)).toEqual(green(OLD));
  });

  it.each(['the restore', 'the broker'])('holds an edit of a superseded file that %s saw', async (seer) => {
    await restoreWith(seer === 'the restore' ? OLD : LATER);
    if (seer === 'the broker') {
      putFile(OLD);
      await start();
    }
    putFile(`${OLD}# edited\n`);
    await start();
    expect([holder.current.hash, holder.refusal]).toEqual([
      hashOf(STORED),
      expect.stringContaining('outdated'),
    ]);
  });

  it('keeping the stored policy rewrites the file, and allows reverts again', async () => {
    await restoreWith(OLD);
    await start();
    expect(await activate(STORED)).toEqual(green(STORED));
    expect(readFileSync(at('policy.yaml'), 'utf8')).toBe(STORED);
    expect(await apply(OLD)).toEqual(green(OLD));
  });

  it.each([
    ['the stored policy', STORED],
    ["the file's policy", OLD],
  ])('choosing %s lasts although the file is read-only', async (_, text) => {
    makeReadOnly();
    await restoreWith(OLD);
    await start();
    expect(await activate(text)).toEqual(green(text));
    expect(readFileSync(at('policy.yaml'), 'utf8')).toBe(OLD);
    expect(await start()).toEqual(green(text));
  });

  it('a damaged record of the hold stops the start', async () => {
    await restoreWith(OLD);
    writeFileSync(at('state/policies/recovery.json'), '{}');
    await expect(start()).rejects.toThrow('recovery.json is damaged');
  });
});

it("under governance, returning to the file's policy still needs approval", async () => {
  await apply(GOVERNED);
  await backUp();
  makeReadOnly();
  await restoreWith(OLD);
  expect(await start()).toEqual(held(GOVERNED));
  expect(holder.refusal).toContain('policy propose');
  const alarm = await expectAlarm('policy-file-held', holder.refusalAlarms());
  expect(commandsOf(alarm).at(-1)).toContain(hashOf(OLD));
  await expect(activate(OLD)).rejects.toMatchObject({ reason: 'APPROVAL_REQUIRED' });
  people.approve((await holder.propose(undefined, ALICE)).approval);
  expect(await activate(OLD)).toEqual(green(OLD));
});

it('holds a read-only file that an activation has superseded, also after a restore', async () => {
  makeReadOnly();
  expect(await activate(OLD)).toEqual(green(OLD));
  await backUp();
  await restoreWith(STORED);
  expect(await start()).toEqual(held(OLD));
});

it('holds a file that only the stored texts know, after a restore that left no recovery.json', async () => {
  await backUp();
  await restoreWith(STORED);
  remove('state/policies/recovery.json');
  await backUp();
  await restoreWith(OLD);
  expect(await start()).toEqual(held(STORED));
});

describe('with policy changes after the backup', () => {
  beforeEach(() => backUp(LATER, LAST));

  it('holds a file that only the surviving log knows, until it is activated', async () => {
    await restoreWith(LATER, { log: at('old-log') });
    expect(await start()).toEqual(held(STORED));
    expect(await activate(LATER)).toEqual(green(LATER));
  });

  it('applies the last policy, and remembers the others for the next restore', async () => {
    await restoreWith(LAST, { log: at('old-log') });
    expect(await start()).toEqual(green(LAST));
    await backUp();
    await restoreWith(LATER);
    expect(await start()).toEqual(held(LAST));
  });

  it("warns that the backup's own policy is superseded, until an operator keeps it", async () => {
    await restoreWith(STORED, { log: at('old-log') });
    expect(await start()).toEqual(green(STORED));
    expect(warningsOf(await holder.recoveryAlarms())).toEqual([
      expect.stringContaining(`superseded by ${hashOf(LAST)}`),
    ]);
    await expectAlarm('policy-superseded', await holder.recoveryAlarms());
    await activate(STORED);
    expect(warningsOf(await holder.recoveryAlarms())).toEqual([]);
  });

  it("does not start on a superseded file if the kept log's policy has no text", async () => {
    await restoreWith(STORED, { keepLog: true });
    await acceptLog(configPath, 'older state');
    await expect(start()).rejects.toThrow(`put the text of ${hashOf(LAST)} into that file`);
    putFile(LAST);
    expect(await start()).toEqual(green(LAST));
  });
});

it.each([
  ['a new policy', [LATER, LAST], LAST],
  ['a revert', [LATER, OLD], OLD],
])("after accepting a log that lost %s, only the state's policy applies", async (_, lost, latest) => {
  await stop();
  cpSync(at('audit'), at('short'), { recursive: true });
  await start();
  await apply(...lost);
  await stop();
  remove('audit');
  cpSync(at('short'), at('audit'), { recursive: true });
  await acceptLog(configPath, 'truncated');
  putFile(LATER);
  expect(await start()).toEqual(held(STORED));
  expect(await apply(latest)).toEqual(green(latest));
});

describe("a former member's state", () => {
  it('holds a policy that the cluster superseded before this member joined', async () => {
    const founding = policyOf('founding');
    await joinCluster(founding, STORED);
    await leaveWith(founding);
    expect(await start()).toEqual(held(STORED));
  });

  it("offers the cluster's policy if the member had not applied it yet", async () => {
    await joinCluster(STORED, LATER);
    makeReadOnly();
    await leaveWith(STORED);
    await start();
    expect(warningsOf(await holder.recoveryAlarms())).toEqual([
      expect.stringContaining(`--hash ${hashOf(LATER)}`),
    ]);
    await activate(LATER);
    expect(await start()).toEqual(green(LATER));
  });

  it('does not pass a policy that was superseded after the backup to a new cluster', async () => {
    await joinCluster(STORED);
    await backUp(LATER);
    await restoreWith(LATER, { log: at('old-log') });
    expect(await start()).toEqual(green(LATER));
    expect(clusterPolicyIn(store)).toBeUndefined();
  });
});

/** Makes the policy active without the checks of a change, as an older release did. */
async function inherit(text: string): Promise<void> {
  putFile(text);
  await holder.adopt(Buffer.from(text), { by: '', differences: [] });
}

describe('a policy with findings', () => {
  const flawed = (...more: object[]) => JSON.stringify({ version: 1, rules: [flawedRule('old'), ...more] });
  const rotating = (date: string, ...rules: object[]) => {
    const rotation = { every: '90d', windows: [{ zone: 'UTC', dates: [date] }] };
    return JSON.stringify({ version: 1, rules, keys: [{ id: 'dated', keys: ['k'], rotation }] });
  };
  const PASSED = '2026-03-01';

  async function discardWith(file: string): Promise<void> {
    await stop();
    putFile(file);
    for (const name of ['state', 'audit']) {
      remove(name);
      mkdirSync(at(name), { mode: 0o700 });
    }
    await discardHistory({ configPath, reason: 'lost', isNothingLost: false });
  }

  it.each([
    ['a restore', () => backUp().then(() => restoreWith(flawed()))],
    ['leaving a cluster', () => joinCluster(flawed()).then(() => leaveWith(flawed()))],
    ['discarding the history', () => discardWith(flawed())],
  ])('serves after %s, and only a new finding stops a start', async (_, recover) => {
    await inherit(flawed());
    await recover();
    putFile(flawed(flawedRule('new')));
    await expect(start()).rejects.toThrow('`new`');
    putFile(flawed());
    expect(await start()).toEqual(green(flawed()));
    expect([holder.tolerated.count, holder.isHeld]).toEqual([1, false]);
    expect(await apply(flawed(soundRule('more')))).toEqual(green(flawed(soundRule('more'))));
  });

  it('takes a start and an unrelated change after its rotation dates have run out', async () => {
    await inherit(rotating(PASSED));
    expect(await start()).toEqual(green(rotating(PASSED)));
    expect(holder.tolerated.count).toBe(1);
    await apply(rotating(PASSED, soundRule('a')));
    putFile(rotating(PASSED, soundRule('b')));
    expect(await start()).toEqual(green(rotating(PASSED, soundRule('b'))));
  });

  it('takes a restore and an unrelated change after a dry run has ended', async () => {
    const trial = { ...soundRule('trial'), mode: 'observe', until: `${PASSED}T00:00:00Z` };
    const text = (...more: object[]) => JSON.stringify({ version: 1, rules: [trial, ...more] });
    await backUp();
    await restoreWith(text());
    expect(await start()).toEqual(green(text()));
    expect(await apply(text(soundRule('a')))).toEqual(green(text(soundRule('a'))));
    expect(holder.tolerated.count).toBe(0);
  });

  it('starts after a restore on a newer file whose rotation dates have run out since', async () => {
    await backUp();
    await restoreWith(rotating(PASSED));
    expect(await start()).toEqual(green(rotating(PASSED)));
    expect(holder.tolerated.count).toBe(1);
    await expect(apply(rotating('2026-03-02'))).rejects.toThrow('never opens again');
  });
});

describe("a tenant's overlap with the platform", () => {
  const main = ruleOf('shop', { id: 'main', limits: [{ max: 9, per: '1h', by: 'key' }] });
  const overlapping = (description = '') => {
    const shop = { rules: [ruleOf('shop', description === '' ? {} : { description })] };
    return Buffer.from(withTenants({ platform: { rules: [main] }, shop })).toString();
  };

  it.each([
    ['lasts if an older release activated it', () => inherit(overlapping()), ['shop.signs']],
    [
      "lasts through the tenant's later change",
      () => inherit(overlapping('first')).then(() => apply(overlapping())),
      ['shop.signs'],
    ],
    ['does not last if this release activated it', () => apply(overlapping()), []],
  ])('after leaving a cluster, %s', async (_, prepare, lasting) => {
    await prepare();
    await joinCluster(overlapping());
    await leaveWith(overlapping());
    await start();
    expect([...holder.overlaps.rules]).toEqual(lasting);
  });

  it('does not last after a restore if no checkpoint covers its activation', async () => {
    await inherit(overlapping());
    await backUp();
    await restoreWith(overlapping());
    await start();
    expect([...holder.overlaps.rules]).toEqual([]);
  });
});
