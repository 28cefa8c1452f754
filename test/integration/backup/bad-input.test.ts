// Backups that are damaged or forged, restores that are interrupted or misdirected, and a state that is lost after its log was pruned.
// Longer than most: all of them share the backups of one broker.

import { execFileSync, spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import {
  appendFileSync,
  chownSync,
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import type { EntryDraft } from '../../../broker/audit/entry/entry.ts';
import { openAuditLog } from '../../../broker/audit/sequencer.ts';
import { leafHash } from '../../../broker/audit/tlog/hash.ts';
import { FileStorage } from '../../../broker/audit/write/file-storage.ts';
import { acceptLog } from '../../../broker/server/backup/accept-log.ts';
import type { RestoreReport } from '../../../broker/server/backup/reports.ts';
import { resumeAfterRestore } from '../../../broker/server/recovery/restored.ts';
import { MAX_STATE_SCHEMA, StateStore } from '../../../broker/state/sqlite/database.ts';
import { BudgetRows } from '../../../broker/state/tables/budget-rows.ts';
import { DestructionRows } from '../../../broker/state/tables/destruction-rows.ts';
import { KeyRows } from '../../../broker/state/tables/key-rows.ts';
import { PolicyRows } from '../../../broker/state/tables/policy-rows.ts';
import { formatEntry } from '../../fakes/audit/entry-text.ts';
import { makeLogSigner } from '../../fakes/audit/log-signer.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { MAIN, type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { backdate } from '../../fakes/instance/instance-log.ts';
import { makePerson } from '../../fakes/instance/instance-people.ts';
import { editYaml } from '../../fakes/instance-config.ts';
import { until } from '../../fault/broker/harness.ts';

const ORIGIN = 'example.org/lastmile/development';
const STATE = 'state/state.db';
const RESTORE = 'restore late --reason test';

let instance: RunningInstance;
let directory: string;

const at = (name: string) => join(directory, name);
const lastmile = (line: string) => typeIn(directory, line.split(' '), '', { LASTMILE_INSTANCE: directory });
const refused = (code: number, text: string | RegExp) => ({
  code,
  err: typeof text === 'string' ? expect.stringContaining(text) : expect.stringMatching(text),
});

async function done(line: string): Promise<string> {
  const { code, out, err } = await lastmile(line);
  expect(code, err).toBe(0);
  return out;
}

const restored = async (line: string) => JSON.parse(await done(`${line} --json`)) as Required<RestoreReport>;

/** Another lastmile.yaml, whose state and log are below `name`. @returns the option that names it */
async function machine(name: string): Promise<string> {
  cpSync(at('lastmile.yaml'), at(`${name}.yaml`));
  const edit: Parameters<typeof editYaml>[1] = (yaml) => {
    yaml.set('state', `${name}/state`);
    yaml.setIn(['audit', 'directory'], `${name}/log`);
    yaml.deleteIn(['audit', 'retention']);
  };
  await editYaml(instance, edit, `${name}.yaml`);
  return `--config ${name}.yaml`;
}

/** Changes a file of the backup `bad`, and updates its manifest to match. */
function forge(path: string, change: (bytes: Buffer) => unknown): void {
  const bytes = readFileSync(at(`bad/${path}`));
  change(bytes);
  writeFileSync(at(`bad/${path}`), bytes);
  const manifest = JSON.parse(readFileSync(at('bad/manifest.json'), 'utf8'));
  manifest.files[path].sha256 = hash('sha256', bytes);
  writeFileSync(at('bad/manifest.json'), JSON.stringify(manifest));
}

function inManifest(from: string, to: string): void {
  writeFileSync(at('bad/manifest.json'), readFileSync(at('bad/manifest.json'), 'utf8').replace(from, to));
}

beforeAll(async () => {
  instance = await startInstance({
    prepare: async (own) => {
      directory = own;
      await backdate(directory);
      await done('backup create early --stopped');
    },
  });
  await done('audit verifier-key --out log.vkey');
  mkdirSync(at('archive'));
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep: '7d', archive: 'archive' }));
  await done('config reload');
  await until('the log is pruned', () => !existsSync(at('audit/tile/entries/001')), 60_000);
  await done('keys create spare/key --purpose sign --algorithm ES256');
  await done('keys deactivate spare/key@1 --reason test');
  await done('keys destroy spare/key@1 --reason test');
  await done('backup create late');
  await done('freeze key payments/jwt --reason after-the-backup');
});
afterAll(() => instance?.stop());

it('`backup create` refuses an existing destination or --stopped while the broker runs, and leaves no partial backup', async () => {
  expect(await lastmile('backup create late')).toMatchObject(
    refused(2, 'a backup never overwrites anything'),
  );
  expect(await lastmile('backup create state/inside')).toMatchObject(refused(2, 'would be lost with it'));
  for (const line of ['backup create no/parent', 'backup create no/parent --keep 2'])
    expect(await lastmile(line)).toMatchObject(refused(1, 'mount or create the directory'));
  expect(await lastmile('backup create failed --stopped')).toMatchObject(refused(1, 'another broker writes'));
  expect(await lastmile(`backup create failed ${await machine('elsewhere')}`)).toMatchObject(
    refused(1, 'the broker uses a different state directory'),
  );
  expect(existsSync(at('failed'))).toBe(false);
  expect(await lastmile(RESTORE)).toMatchObject(refused(1, 'another broker writes'));
});

describe('a damaged or forged backup', () => {
  it.each<[string, () => void, number, string]>([
    ['no manifest', () => rmSync(at('bad/manifest.json')), 5, 'its creation or copying did not finish'],
    ['a truncated manifest', () => truncateSync(at('bad/manifest.json'), 300), 4, 'manifest.json is damaged'],
    ['a path traversal', () => inManifest('log/format', 'state/../../format'), 4, 'is damaged'],
    ['a missing tile', () => rmSync(at('bad/log/tile/0/001')), 5, 'log/tile/0/001 is missing'],
    ['a truncated state database', () => truncateSync(at(`bad/${STATE}`), 4096), 5, `${STATE} has 4096 of`],
    [
      'a symlink to /dev/zero',
      () => {
        symlinkSync('/dev/zero', at('bad/log/zero'));
        inManifest('"files": {', '"files": { "log/zero": { "bytes": 0, "sha256": "" },');
      },
      4,
      'log/zero is not a regular file',
    ],
    [
      'a trailing byte',
      () => appendFileSync(at(`bad/${STATE}`), 'x'),
      4,
      `${STATE} does not match its digest`,
    ],
    [
      'a forged state',
      () => forge(STATE, (bytes) => bytes.write('x', 5000)),
      4,
      `with the digest of ${STATE}`,
    ],
    ['a forged tile', () => forge('log/tile/0/001', (bytes) => bytes.fill(0, 0, 32)), 4, 'does not verify'],
    [
      'a newer schema',
      () => forge(STATE, (bytes) => bytes.writeUInt32BE(MAX_STATE_SCHEMA + 1, 60)),
      1,
      `has schema ${MAX_STATE_SCHEMA + 1}`,
    ],
    ['a newer format', () => inManifest('backup-v1', 'backup-v2'), 1, 'or a later version'],
  ])('verify and restore reject a backup with %s', async (_, damage, code, text) => {
    rmSync(at('bad'), { recursive: true, force: true });
    cpSync(at('late'), at('bad'), { recursive: true });
    damage();
    for (const line of ['backup verify bad', `restore bad --reason test ${await machine('untouched')}`])
      expect(await lastmile(line)).toMatchObject(refused(code, text));
    expect(existsSync(at('untouched'))).toBe(false);
  });

  it('rejects a backup that is signed by another log key, or whose state database the signature does not cover', async () => {
    const stranger = makeLogSigner(ORIGIN).verifierKey;
    expect(await lastmile(`backup verify late --verifier-key ${stranger}`)).toMatchObject(
      refused(4, 'does not verify'),
    );
    cpSync(at('late'), at('bad'), { recursive: true });
    inManifest('snapshotEntry', 'leftOut');
    expect(await lastmile('restore bad --reason test --verifier-key @log.vkey')).toMatchObject(
      refused(4, 'but not its state'),
    );
  });
});

it('gives each restore a new audit log origin, makes encryption keys decrypt-only, and suspends scheduled key destructions', async () => {
  const origins = new Set([ORIGIN]);
  for (const name of ['one', 'two']) {
    const { origin, newLog } = await restored(`${RESTORE} ${await machine(name)}`);
    origins.add(origin);
    expect(newLog).toMatchObject({
      decryptOnly: ['payments/data'],
      delayedDestructions: ['spare/key@1'],
      freezes: 0,
      gaps: [],
    });
    const store = new StateStore(at(`${name}/${STATE}`));
    const found = [
      new KeyRows(store).settings('payments/data', 1)?.decryptOnly,
      new DestructionRows(store).all(),
    ];
    store.close();
    expect(found).toEqual([true, []]);
  }
  expect(origins.size).toBe(3);
  expect(await lastmile(`${RESTORE} --config one.yaml`)).toMatchObject(
    refused(2, 'a restore never overwrites anything'),
  );
});

it.runIf(process.geteuid?.() === 0)(
  '`restore` refuses a state directory that belongs to another user',
  async () => {
    mkdirSync(at('other/state'), { recursive: true });
    chownSync(at('other/state'), 12_345, 12_345);
    expect(await lastmile(`${RESTORE} ${await machine('other')}`)).toMatchObject(
      refused(2, 'belongs to uid 12345'),
    );
  },
);

it('rejects --entries from another log or with a bad leaf hash, and writes no state', async () => {
  const line = `${RESTORE} --entries lines ${await machine('lines-of')}`;
  for (const [origin, text] of [
    ['another/log', `has no entry of ${ORIGIN}`],
    [ORIGIN, 'with its leaf hash in line 2'],
  ] as const) {
    writeFileSync(
      at('lines'),
      `{"half\n${JSON.stringify({ origin, leafHash: 'x', entry: { leaf: 9999 } })}\n`,
    );
    expect(await lastmile(line)).toMatchObject(refused(2, text));
    expect(readdirSync(at('lines-of/state'))).toEqual([]);
  }
});

it("a restore does not trust a forged policy activation that was appended after the backup's signed checkpoint", async () => {
  rmSync(at('bad'), { recursive: true });
  cpSync(at('late'), at('bad'), { recursive: true });
  const text = `${readFileSync(at('policy.yaml'), 'utf8')}# of a forger\n`;
  const [storage, after] = [new FileStorage(at('bad/log')), `sha256:${hash('sha256', text)}`];
  const verifierKeys = [readFileSync(at('log.vkey'), 'utf8').trim()];
  const log = await openAuditLog({ storage, origin: ORIGIN, verifierKeys, indexPath: at('forger.db') });
  const { leafIndex } = await log.append({
    kind: 'policy',
    subject: 'lastmile',
    operation: 'activate',
    decision: 'allow',
    detail: { after, governed: true },
  });
  await log.close();
  const policy = `state/policies/${after.slice('sha256:'.length)}.yaml`;
  writeFileSync(at(`bad/${policy}`), text);
  const manifest = JSON.parse(readFileSync(at('bad/manifest.json'), 'utf8'));
  manifest.files = Object.fromEntries(
    [STATE, policy].map((path) => {
      const bytes = readFileSync(at(`bad/${path}`));
      return [path, { bytes: bytes.length, sha256: hash('sha256', bytes) }];
    }),
  );
  writeFileSync(at('bad/manifest.json'), JSON.stringify(manifest));
  const line = `restore bad --reason test ${await machine('forged')}`;
  expect(await lastmile(line)).toMatchObject(refused(2, `${after} was activated with`));
  expect((await restored(`${line} --verifier-key @log.vkey`)).newLog.knownUntil.leafIndex).toBeLessThan(
    leafIndex,
  );
});

it("`restore` fails if the backup's state database file is replaced with an older one after its digest was checked", async () => {
  rmSync(at('bad'), { recursive: true, force: true });
  cpSync(at('late'), at('bad'), { recursive: true });
  // The restore waits at this file, which it reads after the digests.
  const format = at('bad/log/format');
  inManifest('log/format', 'log/unread');
  renameSync(format, at('bad/log/unread'));
  execFileSync('mkfifo', [format]);
  const ending = lastmile(`restore bad --reason test --verifier-key @log.vkey ${await machine('exchanged')}`);
  {
    await using pipe = await open(format, 'w');
    cpSync(at(`early/${STATE}`), at(`bad/${STATE}`));
    await pipe.writeFile(readFileSync(at('late/log/format')));
  }
  expect(await ending).toMatchObject(refused(4, 'has changed since it was verified'));
});

describe('a restore with unsigned sink entries', () => {
  const done = { subject: 'lastmile', decision: 'allow', performed: 'yes' } as const;

  /** Restores into `name`, with these entries as the sink's lines. */
  async function restoredWith(name: string, drafts: readonly EntryDraft[], backup = 'late') {
    const lines = drafts.map((draft, i) => {
      const entry = formatEntry(draft, {
        leaf: 9000 + i,
        prev: '',
        salt: 'salt',
        seq: i,
        time: new Date().toISOString(),
      });
      const sent = { origin: ORIGIN, leafHash: leafHash(Buffer.from(entry)).toString('base64url') };
      return `${JSON.stringify({ ...sent, entry: JSON.parse(entry) })}\n`;
    });
    writeFileSync(at('lines'), lines.join(''));
    return await restored(`restore ${backup} --reason test --entries lines --config ${name}.yaml`);
  }

  function inState<T>(name: string, look: (store: StateStore) => T): T {
    using opened = new DisposableStack();
    return look(opened.adopt(new StateStore(at(`${name}/${STATE}`)), (store) => store.close()));
  }

  it("an unsigned audit entry can neither destroy a key immediately nor cancel a key's scheduled destruction", async () => {
    const changed = (key: string, state: string): EntryDraft => ({
      ...done,
      kind: 'method',
      operation: 'Admin.DestroyKeyVersion',
      key,
      detail: { settings: { version: 1, state, verify: 'always', decryptOnly: false, rawSigning: false } },
    });
    await machine('keys');
    const { newLog } = await restoredWith('keys', [
      changed('payments/jwt', 'destroying'),
      changed('spare/key', 'active'),
    ]);
    expect(
      inState('keys', (store) =>
        ['payments/jwt', 'spare/key'].map((key) => new KeyRows(store).settings(key, 1)?.state),
      ),
    ).toEqual(['destroy-scheduled', 'destroy-scheduled']);
    expect(newLog.delayedDestructions.toSorted()).toEqual(['payments/jwt@1', 'spare/key@1']);
  });

  it('does not schedule a destruction again that was cancelled before the version was suspended', async () => {
    const settings = { version: 1, verify: 'always', decryptOnly: false, rawSigning: false };
    const changed = (operation: string, state: object): EntryDraft => ({
      ...done,
      kind: 'method',
      operation,
      key: 'spare/key',
      detail: { settings: { ...settings, ...state } },
    });
    await machine('cancelled');
    const { newLog } = await restoredWith('cancelled', [
      changed('Admin.ResumeKeyVersion', { state: 'deactivated' }),
      changed('Admin.SuspendKeyVersion', { state: 'suspended', deactivated: true }),
    ]);
    expect(newLog.delayedDestructions).toEqual([]);
  });

  it('keeps requiring approval for policy changes if the policy file sets `governance`, although the sink entry omits it', async () => {
    const { block } = await makePerson(directory, 'alice');
    const governance = 'governance: { approvals: 1, of: people, within: 1h }';
    const text = `${readFileSync(at('policy.yaml'), 'utf8')}\ngroups: { people: [alice] }\n${governance}\napprovers:\n${block}`;
    writeFileSync(at('governed-policy.yaml'), text, { mode: 0o600 });
    await machine('governed');
    await editYaml(instance, (yaml) => yaml.set('policy', 'governed-policy.yaml'), 'governed.yaml');
    const after = `sha256:${hash('sha256', text)}`;
    await restoredWith('governed', [{ ...done, kind: 'policy', operation: 'activate', detail: { after } }]);
    expect(inState('governed', (store) => new PolicyRows(store).known().active)).toEqual({
      hash: after,
      isGoverned: true,
    });
  });

  it('if a rule appears only in those entries, marks its lifetime budget as spent, and freezes the rule if it had a replay guard', async () => {
    const use = (rule: string, inputs: NonNullable<EntryDraft['inputs']>): EntryDraft => ({
      ...done,
      kind: 'key-use',
      operation: 'sign-jwt',
      key: 'payments/jwt',
      rule,
      inputs,
    });
    await machine('rules');
    const { newLog } = await restoredWith('rules', [
      use('later', { charges: ['later/', ['life', 'k', 1, 0]], guards: [['later/monotonic/seq', 'm', '7']] }),
      use('hourly', { charges: ['hourly/', ['1h', 'k', 1, 3_600_000]] }),
      use('actor', { guards: [['halted/monotonic/seq', 'm', '7']] }),
      { ...done, kind: 'freeze', operation: 'Admin.Freeze', detail: { what: 'rule', whom: 'halted' } },
    ]);
    expect(newLog).toMatchObject({ spentRules: ['later'], frozenRules: ['later', 'halted'], freezes: 2 });
    const claim = { counter: 'later/life', subject: 'another', amount: 1, max: 5, maxSubjects: 5 };
    expect(inState('rules', (store) => new BudgetRows(store).take({ kind: 'budget', ...claim }))).toBe(
      'used-up',
    );
  });

  it("copies each trust bundle's latest audited CA list into the new audit log, and deletes cached bundles that were never audited", async () => {
    rmSync(at('bad'), { recursive: true, force: true });
    cpSync(at('late'), at('bad'), { recursive: true });
    mkdirSync(at('bad/state/bundles'));
    const file = JSON.stringify({ bytes: 2, sha256: hash('sha256', '{}') });
    for (const name of ['known', 'forged']) {
      writeFileSync(at(`bad/state/bundles/${name}.json`), '{}');
      inManifest('"files": {', `"files": { "state/bundles/${name}.json": ${file},`);
    }
    const record = { kind: 'method', operation: 'renew-trust-bundle', credential: 'known' } as const;
    const details = [
      { sequence: '1', authorities: ['good', 'stolen'] },
      { sequence: '2', authorities: ['good'] },
    ];
    await machine('bundles');
    const drafts = details.map((detail) => ({ ...done, ...record, detail }));
    const { origin } = await restoredWith('bundles', drafts, 'bad');
    const storage = new FileStorage(at('bundles/log'));
    const log = await openAuditLog({ storage, origin, indexPath: at('bundles/state/audit-index.db') });
    const found = await log.reader
      .query({ ...record, decision: 'allow', limit: 1 })
      .finally(() => log.close());
    expect(found.map(({ entry }) => entry.detail)).toEqual([details[1]]);
    expect(readdirSync(at('bundles/state/bundles'))).toEqual(['known.json']);
  });
});

it('blocks log writes after a killed restore, until the restore is run again', async () => {
  const line = `${RESTORE} ${await machine('killed')}`;
  // The restore blocks on this FIFO, after installing the state and before applying restrictions.
  execFileSync('mkfifo', [at('pipe')]);
  const child = spawn(process.execPath, [MAIN, ...line.split(' '), '--entries', 'pipe'], {
    cwd: directory,
    stdio: 'ignore',
  });
  const ended = once(child, 'close');
  await until('the state is open', () => existsSync(at(`killed/${STATE}-wal`)), 60_000).finally(() =>
    child.kill('SIGKILL'),
  );
  await ended;
  await expect(acceptLog(at('killed.yaml'), 'why not')).rejects.toThrow('did not finish: run the same');
  expect((await restored(line)).newLog.decryptOnly).toEqual(['payments/data']);
});

describe('with the state lost, the log pruned and its archive deleted', () => {
  beforeAll(async () => {
    await instance.end();
    renameSync(at('state'), at('survivor'));
    rmSync(at('archive/0000000000000000'), { recursive: true });
  });

  it("`restore` refuses to continue the audit log from the backup's copy, or to start a new log in the old archive directory", async () => {
    renameSync(at('audit'), at('own-log'));
    expect(await lastmile(RESTORE)).toMatchObject(refused(2, 'the new log needs its own'));
    expect(await lastmile(`${RESTORE} --keep-log`)).toMatchObject(refused(2, 'contains no log'));
    cpSync(at('late/log'), at('audit'), { recursive: true });
    expect(await lastmile(`${RESTORE} --keep-log`)).toMatchObject(refused(1, 'is from a backup'));
    cpSync(at('survivor'), at('state'), { recursive: true });
    await expect(acceptLog(at('lastmile.yaml'), 'why not')).rejects.toThrow('would sign a second history');
    for (const name of ['audit', 'state']) rmSync(at(name), { recursive: true });
    renameSync(at('own-log'), at('audit'));
  });

  it("`restore --state` uses a surviving state database instead of the backup's, unless it belongs to a different audit log", async () => {
    expect((await restored(`${RESTORE} --state survivor ${await machine('stated')}`)).newLog.freezes).toBe(1);
    expect(await lastmile(`${RESTORE} --state one/state ${await machine('mixed')}`)).toMatchObject(
      refused(2, 'does not belong to the log'),
    );
  });

  it('rejects a pre-restore state database that is paired with the audit log that the restore created', async () => {
    const origin = readFileSync(at('one/log/treehead'), 'utf8').split('\n')[0]!;
    const log = await openAuditLog({
      storage: new FileStorage(at('one/log')),
      origin,
      indexPath: at('one/state/audit-index.db'),
    });
    const store = new StateStore(at('survivor/state.db'));
    await expect(resumeAfterRestore(store, log)).rejects.toThrow('this state predates it');
    store.close();
    await log.close();
  });

  it('restores a backup that predates the pruning only into a new audit log, and reports the missing entries', async () => {
    expect(await lastmile('restore early --reason test --keep-log')).toMatchObject(
      refused(1, /255 is pruned and in no archive.*--log/s),
    );
    const { newLog } = await restored(`restore early --reason test --log audit ${await machine('anew')}`);
    expect(newLog).toMatchObject({
      gaps: [[0, 511]],
      freezes: 1,
      lostVersions: ['spare/key#1 (destroy-scheduled)'],
    });
    expect(await lastmile(`${RESTORE} --log early/log ${await machine('shorter')}`)).toMatchObject(
      refused(4, 'were signed'),
    );
  });

  it('`restore --keep-log` succeeds if the backup includes the pruned entries, and reapplies freezes issued after the backup', async () => {
    expect(await restored(`${RESTORE} --keep-log`)).toEqual({
      origin: ORIGIN,
      leafIndex: expect.any(Number),
    });
    instance = await instance.serveAgain();
    expect(await done('freezes')).toContain('after-the-backup');
    await done('encrypt payments/data policy.yaml --as payments');
  });
});
