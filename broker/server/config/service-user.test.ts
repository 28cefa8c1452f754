// @module-tag heavy
// @module-tag isolated

import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/smallest-config.ts';
import { typeIn } from '../../../test/fakes/terminal.ts';
import { createBackup } from '../backup/create.ts';
import { addToSeries } from '../backup/series.ts';
import { loadConfig, parseConfig } from './config.ts';
import { becomeServiceUser } from './service-user.ts';

vi.mock('../../../hsm-adapters/processes/child-side.ts', async (original) => ({
  ...(await original<object>()),
  dropPrivileges: vi.fn(() => {
    throw new Error('gave up root');
  }),
}));

const ID = 4711;
const TOKENS = 'tokens: [{ name: a, module: /m.so, label: a, pin: { file: run/a, sealed: pin.sealed } }]\n';
const CONFIG = `${SMALLEST_CONFIG}${TOKENS}isolation: { mode: shared, uid: ${ID} }\n`;

describe.runIf(process.getuid?.() === 0)('root’s commands for an unprivileged broker (needs root)', () => {
  let parent: string;
  const at = (path: string) => join(parent, path);
  const run = (line: string) => typeIn(parent, line.split(' '), '');
  const parsed = () => parseConfig(Buffer.from(CONFIG), { file: at('etc/lastmile.yaml') });

  beforeEach(() => {
    vi.mocked(dropPrivileges).mockClear();
    parent = mkdtempSync(join(tmpdir(), 'lastmile-service-user-'));
    chmodSync(parent, 0o755);
    mkdirSync(at('etc'), { mode: 0o750 });
    chownSync(at('etc'), 0, ID);
    for (const name of ['policy.yaml', 'bundle.pem', 'broker.pem', 'broker.key']) {
      writeFileSync(at(`etc/${name}`), '', { mode: 0o600 });
    }
    writeFileSync(at('etc/lastmile.yaml'), CONFIG, { mode: 0o640 });
  });
  afterEach(() => rmSync(parent, { recursive: true }));

  it('switch to the user that root’s configuration names', () => {
    expect(() => becomeServiceUser(loadConfig(at('etc/lastmile.yaml')))).toThrow('gave up root');
    expect(dropPrivileges).toHaveBeenCalledWith({ uid: ID, gid: ID, groups: [] });
  });

  describe.each([
    ['owns the configuration', () => chownSync(at('etc/lastmile.yaml'), ID, ID)],
    ['owns its directory', () => chownSync(at('etc'), ID, ID)],
    ['owns a directory above', () => chownSync(parent, ID, ID)],
    ['can write the configuration', () => chmodSync(at('etc/lastmile.yaml'), 0o660)],
    ['can write its directory', () => chmodSync(at('etc'), 0o770)],
  ])('if the user %s', (_, arrange) => {
    beforeEach(arrange);

    it('take no user or group from the configuration', () => {
      expect(() => becomeServiceUser(parsed())).toThrow('only root');
      expect(dropPrivileges).not.toHaveBeenCalled();
    });

    it('refuse the instance’s client profiles', async () => {
      expect(await run('status --instance etc')).toMatchObject({
        code: 1,
        err: expect.stringContaining('only root'),
      });
    });
  });

  it.each([
    ['names', CONFIG],
    ['no longer names', SMALLEST_CONFIG + TOKENS],
  ])('do not load a configuration of the user’s that %s it', (_, text) => {
    writeFileSync(at('etc/lastmile.yaml'), text);
    chownSync(at('etc/lastmile.yaml'), ID, ID);
    expect(() => loadConfig(at('etc/lastmile.yaml'))).toThrow(`belongs to user ${ID}`);
  });

  it.each([
    ['with', CONFIG, ID],
    ['without', SMALLEST_CONFIG + TOKENS, 0],
  ])('choose a new file’s group in an instance %s `isolation.uid`', async (_, text, gid) => {
    writeFileSync(at('etc/lastmile.yaml'), text);
    await run('status --instance etc');
    await run('cluster key etc/member.key --origin a');
    expect(statSync(at('etc/member.key'))).toMatchObject({ uid: 0, gid });
  });

  it('give up root before they delete shares', async () => {
    await expect(run('pin unseal --abandon --token a --instance etc')).rejects.toThrow('gave up root');
  });

  it.each([createBackup, addToSeries])(
    'give up root before a backup reads the user’s data',
    async (backUp) => {
      const snapshot = vi.fn(async () => ({ file: '', leafIndex: 0 }));
      const options = {
        configPath: at('etc/lastmile.yaml'),
        directory: at('backups/one'),
        keep: 1,
        snapshot,
      };
      mkdirSync(at('backups'));
      await expect(backUp(options)).rejects.toThrow('who cannot write');
      expect(snapshot).not.toHaveBeenCalled();
      chownSync(at('backups'), ID, ID);
      await expect(backUp(options)).rejects.toThrow('gave up root');
      expect(snapshot).toHaveBeenCalledOnce();
    },
  );
});
