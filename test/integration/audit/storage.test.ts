// One broker with a backdated log: retention, the storage commands, and finally loss of the directory. The tests run in
// order.

import { cpSync, existsSync, mkdirSync, renameSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type LastmileConfig, loadConfig } from '../../../broker/server/config/config.ts';
import { pinOf } from '../../fakes/commands/pinned-key.ts';
import { typeIn } from '../../fakes/commands/terminal.ts';
import { type RunningInstance, startInstance } from '../../fakes/instance/instance.ts';
import { backdate } from '../../fakes/instance/instance-log.ts';
import { editYaml } from '../../fakes/instance-config.ts';

const PATIENT = { timeout: 30_000 };
const SIGN = 'sign payments/jwt policy.yaml --as payments';

let instance: RunningInstance;
let config: LastmileConfig;

const at = (name: string) => join(instance.directory, name);
const offline = (line: string) => typeIn(instance.directory, line.split(' '));
const lastmile = (line: string) => offline(`${line} --instance .`);
const says = (text: string, code = 0) => ({
  code,
  [code === 0 ? 'out' : 'err']: expect.stringContaining(text),
});

async function retain(keep: string): Promise<void> {
  await editYaml(instance, (yaml) => yaml.setIn(['audit', 'retention'], { keep, archive: 'archive' }));
  expect(await lastmile('config reload')).toMatchObject({ code: 0 });
}

beforeAll(async () => {
  instance = await startInstance({ prepare: backdate });
  config = loadConfig(at('lastmile.yaml'));
});
afterAll(() => instance?.stop());

it('archives old entries after a reload, and reports a missing archive in `status`', async () => {
  await lastmile('audit checkpoint');
  await retain('8d');
  await instance.says(/could not be archived/);
  expect(await lastmile('status')).toMatchObject(says('the directory of the archive does not exist'));
  mkdirSync(at('archive'));
  await retain('7d');
  await expect.poll(() => existsSync(join(config.audit.directory, 'tile/entries/001')), PATIENT).toBe(false);
  await lastmile('audit verifier-key --out log.vkey');
  expect(await lastmile('audit verify --verifier-key @log.vkey')).toMatchObject(
    says('entries before 512 were pruned'),
  );
  await lastmile('audit checkpoint --heads');
  expect(await lastmile('audit monitor --once --state monitor.db --verifier-key @log.vkey')).toMatchObject(
    says('512 pruned and not read'),
  );
  expect(await lastmile('audit show 300')).toMatchObject(says('example.org/old'));
  expect(await lastmile('policy simulate policy.yaml --since 60d')).toMatchObject(says('are pruned', 5));
});

it("`audit fsck` checks but refuses to repair a running broker's log, and a copy can be restored and repaired", async () => {
  const live = `audit fsck --directory ${config.audit.directory} --archive archive`;
  expect(await offline(live)).toMatchObject(says('the archive has 512 of them'));
  expect(await offline(`${live} --repair`)).toMatchObject(says('another broker writes', 2));
  await instance.end();
  cpSync(config.audit.directory, at('copy'), { recursive: true });
  expect(await offline('audit restore --directory copy --archive archive')).toMatchObject(
    says('restored 512 entries'),
  );
  writeFileSync(at('copy/tile/0/001'), Buffer.alloc(8192));
  expect(await offline('audit fsck --directory copy')).toMatchObject(says('--repair', 4));
  expect(await offline('audit fsck --directory copy --repair')).toMatchObject(says('1 repaired'));
});

it('the broker starts without its archive and indexes, and proves the inclusion of a pruned entry that the caller supplies', async () => {
  rmSync(at('archive'), { recursive: true });
  for (const name of ['audit-index.db', 'limits.db']) rmSync(join(config.state, name));
  instance = await instance.serveAgain();
  expect(await lastmile(SIGN)).toMatchObject({ code: 0 });
  expect(await lastmile('status')).toMatchObject(says('limits were recounted without pruned entries'));
  expect((await lastmile('audit show 300')).err).toContain('entries before 512 are pruned');
  expect(await lastmile('audit show 300 --entry entry.json')).toMatchObject(
    says('included in the signed checkpoint'),
  );
  expect(await lastmile('audit show 301 --entry entry.json')).toMatchObject(
    says('the receipt for entry 301 is invalid', 4),
  );
});

it('stops serving when the log directory disappears, and restarts once it is back', async () => {
  renameSync(config.audit.directory, at('away'));
  await instance.says(/deleted or replaced/);
  expect((await lastmile(SIGN)).err).toContain('AUDIT_INCONSISTENT');
  expect((await lastmile('status')).out).toContain('deleted or replaced');
  await instance.end();
  const rescued = join(config.state, 'audit-rescued');
  expect(existsSync(rescued)).toBe(true);
  renameSync(at('away'), config.audit.directory);
  instance = await instance.serveAgain();
  const pin = pinOf((await lastmile('audit verifier-key')).out);
  expect(await lastmile(`audit verify ${pin}`)).toMatchObject({ code: 0 });
  expect(existsSync(rescued)).toBe(false);
  expect((await lastmile('status')).out).not.toContain('the state has seen');
});
