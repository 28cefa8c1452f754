// @module-tag heavy
// @module-tag isolated

import { chmodSync, chownSync, mkdirSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/smallest-config.ts';
import { typeIn } from '../../../test/fakes/terminal.ts';
import { writeFiles } from '../../cli/shared/write-files.ts';
import { createBackup } from '../backup/create.ts';
import { addToSeries } from '../backup/series.ts';
import { loadConfig, parseConfig } from './config.ts';
import { becomeServiceUser, enterInstance } from './service-user.ts';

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

  it('share the new files that the configuration names, and no other identity’s key', async () => {
    enterInstance(at('etc/lastmile.yaml'));
    const shared = ['broker.key', 'broker.pem', 'bundle.pem', 'policy.yaml', 'pin.sealed', 'run/a'];
    const closed = ['bob_key.pem', 'second/client/invoices_key.pem'];
    for (const name of shared) rmSync(at(`etc/${name}`), { force: true });
    await writeFiles([...shared, ...closed].map((name) => [at(`etc/${name}`), 'secret']));
    const isReadable = (name: string) => {
      const { gid, mode } = statSync(at(`etc/${name}`));
      return gid === ID && (mode & 0o040) !== 0;
    };
    expect([...shared, 'run', ...closed, 'second'].filter(isReadable)).toEqual([...shared, 'run']);
  });

  it('share a sealed PIN, and none of its shares', async () => {
    const custodians: string[] = [];
    for (const id of ['a', 'b']) {
      custodians.push('--custodian', `${id}=${await identityToRecipient(await generateIdentity())}`);
    }
    const words = ['pin', 'seal', '--generate', '--threshold', '2', '--out', 'etc/next', ...custodians];
    expect(await typeIn(parent, words, '', { LASTMILE_INSTANCE: 'etc' })).toMatchObject({ code: 0 });
    const groups = ['', 'pin.sealed', 'a.age'].map((name) => statSync(at(`etc/next/${name}`)).gid);
    expect(groups).toEqual([ID, ID, 0]);
  });

  describe.each(['etc', 'etc/lastmile.yaml'])('if another user owns %s', (path) => {
    const WARNING = `${path} belongs to user ${ID}`;
    const status = (env = {}) => typeIn(parent, ['status', '--instance', 'etc'], '', env);
    beforeEach(() => chownSync(at(path), ID, ID));

    it.each([
      ['names no user', SMALLEST_CONFIG + TOKENS],
      ['is not YAML', '{'],
    ])('warn although the configuration %s', async (_, text) => {
      writeFileSync(at('etc/lastmile.yaml'), text);
      expect((await status()).err).toContain(WARNING);
      expect((await status({ SUDO_UID: '1000' })).err).toContain(WARNING);
      expect((await status({ SUDO_UID: String(ID) })).err).not.toContain('warning');
    });
  });

  it('warn of another user’s instance that has no configuration, but not of root’s', async () => {
    expect((await run('status --instance etc')).err).not.toContain('warning');
    rmSync(at('etc/lastmile.yaml'));
    chownSync(at('etc'), ID, ID);
    expect((await run('status --instance etc')).err).toContain(`etc belongs to user ${ID}`);
  });

  it('do not warn in the daily renewal, which acts as the owner', async () => {
    rmSync(at('etc/lastmile.yaml'));
    chownSync(at('etc'), ID, ID);
    expect((await run('identity renew --instance etc')).err).not.toContain('warning');
  });

  it('give up root before they delete shares', async () => {
    await expect(run('pin unseal --abandon --token a --instance etc')).rejects.toThrow('gave up root');
  });

  it.each([createBackup, addToSeries])(
    'give up root before a backup reads the user’s data or takes a snapshot',
    async (backUp) => {
      const snapshot = vi.fn(async () => ({ file: '', leafIndex: 0 }));
      const loadCredentials = vi.fn(async () => undefined);
      const options = {
        configPath: at('etc/lastmile.yaml'),
        directory: at('backups/one'),
        keep: 1,
        snapshot,
        loadCredentials,
      };
      mkdirSync(at('backups'));
      await expect(backUp(options)).rejects.toThrow('who cannot write');
      chownSync(at('backups'), ID, ID);
      await expect(backUp(options)).rejects.toThrow('gave up root');
      expect(snapshot).not.toHaveBeenCalled();
      expect(loadCredentials).toHaveBeenCalledOnce();
    },
  );
});
