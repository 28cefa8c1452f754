/** Tests `backup create --keep` with the identity of the backup timer. The tests run in order. */

import {
  cpSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  rmSync,
  statfsSync,
  truncateSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { lockPrivateFile } from '../../../broker/common/fs/private-database.ts';
import { loadConfig } from '../../../broker/server/config/config.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';

let instance: RunningInstance;
const at = (name: string): string => join(instance.directory, 'series', name);
const run = (line: string) =>
  typeIn(instance.directory, line.split(' '), '', { LASTMILE_INSTANCE: instance.directory });
const listed = (): string[] => readdirSync(at('')).filter((name) => name !== '.lock');

async function backUp(keep: number): Promise<{ name: string; deleted: string[] }> {
  const { code, out, err } = await run(`backup create series --keep ${keep} --as backup --json`);
  expect(code, err).toBe(0);
  return JSON.parse(out);
}

/** Copies the only backup under another name, with other fields in its manifest. */
function imitate(original: string, name: string, changes: object): void {
  cpSync(at(original), at(name), { recursive: true });
  const file = at(`${name}/manifest.json`);
  writeFileSync(file, JSON.stringify({ ...JSON.parse(readFileSync(file, 'utf8')), ...changes }));
}

beforeAll(async () => {
  instance = await startInstance();
  expect((await run('client add backup --role backups')).out).toContain('/job/backup');
});
afterAll(() => instance?.stop());

it('the role `backups` allows nothing else', async () => {
  for (const line of ['audit query', 'freezes', 'freeze workload spiffe://example.org/x --reason test'])
    expect((await run(`${line} --as backup`)).err).toContain('POLICY_DENIED');
});

it('keeps the newest backups, and clears an interrupted one', async () => {
  const first = await backUp(2);
  const second = await backUp(2);
  mkdirSync(at('.unfinished/state'), { recursive: true });
  const third = await backUp(2);
  expect(third.deleted).toEqual([first.name]);
  expect(listed()).toEqual([second.name, third.name]);
  expect((await run(`backup verify series/${third.name}`)).out).toContain('valid');
});

it('deletes nothing if the backup fails, or another is running', async () => {
  const before = listed();
  expect((await run('backup create series --keep 1 --as payments')).code).toBe(1);
  using _lock = lockPrivateFile(at('.lock'));
  expect((await run('backup create series --keep 1 --as backup')).err).toContain('another backup');
  expect(listed()).toEqual(before);
});

it("spares other logs' backups, those ahead of the log, and other files, whatever their dates", async () => {
  const { name } = await backUp(1);
  imitate(name, '20000101T000000.000Z', { origin: 'example.org/before-the-restore' });
  imitate(name, '20000102T000000.000Z', { snapshotEntry: 1_000_000 });
  imitate(name, '29990101T000000.000Z', { snapshotEntry: 0 });
  imitate(name, 'sunday', {});
  expect((await backUp(1)).deleted).toEqual([name, '29990101T000000.000Z']);
});

it("refuses a first backup that could fill the broker's disk", async () => {
  const sparse = join(loadConfig(join(instance.directory, 'lastmile.yaml')).audit.directory, 'large');
  const { bavail, bsize } = statfsSync(instance.directory);
  writeFileSync(sparse, '');
  truncateSync(sparse, bavail * bsize);
  const { err } = await run('backup create first --keep 1 --as backup');
  rmSync(sparse);
  expect(err).toContain("could fill the broker's disk");
});

it("refuses a backup that could fill the broker's disk", async () => {
  const files = { 'state/state.db': { bytes: 2 ** 50, sha256: '' } };
  imitate('sunday', '20000103T000000.000Z', { snapshotEntry: 2_000_000, files });
  expect((await run('backup create series --keep 1 --as backup')).err).toContain(
    "could fill the broker's disk",
  );
});
