import { cp, readdir, readFile, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { DatabaseSync } from 'node:sqlite';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { type RunningInstance, runLastmile, startInstance } from '../../fakes/instance/instance.ts';

// An operator has lost the disk of the log, and has an older backup of it.

let instance: RunningInstance;
let log: string;
let backup: string;
/** A time between the backup's last entry and `audit accept`. */
let lostAt: string;

beforeAll(async () => {
  instance = await startInstance();
  expect(await instance.end()).toBe(0);
  log = join(instance.directory, 'audit');
  backup = `${instance.directory}-backup`;
  await cp(log, backup, { recursive: true });
  instance = await instance.serveAgain();
  expect(await instance.end()).toBe(0);
  lostAt = new Date().toISOString();
  await restore();
});

afterAll(async () => {
  await rm(backup, { recursive: true, force: true });
  await instance?.stop();
});

async function restore(): Promise<void> {
  await rm(log, { recursive: true });
  await cp(backup, log, { recursive: true });
}

function accept(reason: string): Promise<string> {
  return runLastmile(['audit', 'accept', '--reason', reason, '--instance', instance.directory, '--json']);
}

async function serving(): Promise<string> {
  try {
    instance = await instance.serveAgain();
    return 'it serves';
  } catch (error) {
    return (error as Error).message;
  }
}

async function copies(): Promise<readonly string[]> {
  return (await readdir(instance.directory)).filter((name) => name.startsWith('audit.before-'));
}

it('the broker refuses to start if its audit log was replaced by an older copy, and suggests `audit accept`', async () => {
  expect(await serving()).toMatch(
    /the audit log is inconsistent.*\nnext: leave the directory untouched.*\n +if .*`lastmile audit accept --config \S+lastmile.yaml --reason '…'`/,
  );
});

it('audit accept rejects a log with inconsistent files, and leaves it unchanged', async () => {
  const before = await readFile(join(log, 'treehead'));
  await rm(join(log, 'tile', 'entries'), { recursive: true });
  await expect(accept('nothing better')).rejects.toThrow('its files are inconsistent with each other');
  expect(await copies()).toEqual([]);
  expect((await readFile(join(log, 'treehead'))).equals(before)).toBe(true);
  await restore();
  expect(await serving()).toContain('the audit log is inconsistent');
});

it("`audit accept` refuses to accept an inconsistent audit log if the operator's reason is blank", async () => {
  await expect(accept(' ')).rejects.toThrow('give a reason');
});

it("`audit accept` saves a copy of a truncated audit log, records the operator's reason and lets the broker start again", async () => {
  const accepted = JSON.parse(await accept('restored the backup of Sunday'));
  expect(accepted.finding).toMatch(/the log has \d+ entries, \d+ were signed/);
  expect(await copies()).toHaveLength(1);
  const remembered = JSON.parse(await readFile(join(accepted.kept, 'remembered.json'), 'utf8'));
  expect(remembered.treeSize).toBeGreaterThan(0);
  expect((await readdir(accepted.kept)).sort()).toEqual(
    expect.arrayContaining(['audit-index.db', 'checkpoint', 'tile', 'treehead']),
  );

  expect(await serving()).toBe('it serves');
  const as = ['--as', 'auditor', '--instance', instance.directory];
  const shown = JSON.parse(await runLastmile(['audit', 'show', `${accepted.leafIndex}`, ...as, '--json']));
  expect(shown.entry).toMatchObject({
    kind: 'log',
    operation: 'log.accept',
    detail: { why: 'restored the backup of Sunday', finding: accepted.finding, remembered },
  });
  const pin = pinOf(await runLastmile(['audit', 'verifier-key', ...as]));
  expect(await runLastmile(['audit', 'verify', pin, ...as])).toMatch(/^result: +valid$/m);
});

function run(...args) {
  return runLastmile([...args, '--as', 'operator', '--instance', instance.directory]);
}

it.each([
  ['audit', 'query', '--key', 'payments/jwt'],
  ['audit', 'query', '--count-by', 'kind'],
  ['audit', 'impact', '--key', 'payments/jwt', '--since', '1d'],
  ['audit', 'report', '--since', '1d'],
  ['keys', 'uses', 'payments/jwt@1'],
])(
  '`%s %s %s` exits 5 (incomplete) and warns of lost entries after an operator accepts an outdated copy of the audit log',
  async (...args) => {
    await expect(run(...args)).rejects.toThrow(/ended with 5:.*may\s+be\s+lost/s);
  },
);

it('after a restore from backup, `audit query` warns that entries may be lost if its period includes the gap since the backup', async () => {
  await expect(run('audit', 'query', '--until', lostAt, '--count-by', 'kind')).rejects.toThrow('may be lost');
});

it('a query does not warn of lost entries if its period starts after an operator accepted the truncated audit log', async () => {
  const since = new Date().toISOString();
  expect(await run('audit', 'query', '--since', since, '--count-by', 'kind')).not.toContain('lost');
});

it('`audit accept` refuses to run while the broker is running, or if the audit log has no inconsistency to accept', async () => {
  await expect(accept('again')).rejects.toThrow('is another broker running on it');
  expect(await instance.end()).toBe(0);
  await expect(accept('again')).rejects.toThrow('there is nothing to accept');
  expect(await copies()).toHaveLength(1);
  expect(await serving()).toBe('it serves');
});

it('`audit accept` lets the broker start when the audit log and state database disagree on the active policy, and audits that', async () => {
  expect(await instance.end()).toBe(0);
  const state = new DatabaseSync(join(instance.directory, 'state', 'state.db'));
  state.exec("UPDATE policy_known SET governed = 1 WHERE role = 'in-force'");
  state.close();
  expect(await serving()).toContain('the log and the state disagree about the active policy');

  const since = new Date().toISOString();
  const accepted = JSON.parse(await accept('the state is the wrong one'));
  expect(accepted.policy).toMatch(/the log has (sha256:\w+) without `governance`, the state has \1 with/);
  expect(accepted.finding).toBe(accepted.policy);
  expect(await serving()).toBe('it serves');
  const as = ['--as', 'auditor', '--instance', instance.directory];
  const { entry } = JSON.parse(
    await runLastmile(['audit', 'show', `${accepted.leafIndex}`, ...as, '--json']),
  );
  expect(entry.detail).toMatchObject({ why: 'the state is the wrong one', policy: accepted.policy });
  expect(await run('audit', 'query', '--since', since, '--kind', 'log')).not.toContain('lost');
});
