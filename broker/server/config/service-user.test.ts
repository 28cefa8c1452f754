// @module-tag heavy
// @module-tag isolated

import {
  chmodSync,
  chownSync,
  mkdirSync,
  mkdtempSync,
  rmSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { generateIdentity, identityToRecipient } from 'age-encryption';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { dropPrivileges } from '../../../hsm-adapters/processes/child-side.ts';
import { typeIn } from '../../../test/fakes/commands/terminal.ts';
import { SMALLEST_CONFIG } from '../../../test/fakes/instance/smallest-config.ts';
import { backupProfileWarnings } from '../../cli/commands/config/check-startup.ts';
import { writeOutput } from '../../cli/input/files.ts';
import type { CliContext } from '../../cli/shared/context.ts';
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

  describe('share files with the broker', () => {
    const SHARED = `0:${ID} 640`;
    const PRIVATE = '0:0 600';
    function access(path: string): string {
      const { uid, gid, mode } = statSync(at(`etc/${path}`));
      return `${uid}:${gid} ${(mode & 0o777).toString(8)}`;
    }
    function create(path: string, mode = 0o600): void {
      mkdirSync(dirname(at(`etc/${path}`)), { recursive: true, mode: 0o700 });
      writeFileSync(at(`etc/${path}`), 'secret');
      chmodSync(at(`etc/${path}`), mode);
    }
    const namePin = (path: string) => writeFileSync(at('etc/lastmile.yaml'), CONFIG.replace('run/a', path));
    const share = () => run('config share --instance etc --json');

    it('open the named files and their directories once, and no others', async () => {
      for (const name of ['run/a', 'run/other', 'bob_key.pem']) create(name);
      create('pin.sealed', 0o660);
      const { code, out } = await share();
      expect(code).toBe(0);
      expect(JSON.parse(out)).toMatchObject({
        changed: true,
        shared: expect.arrayContaining([at('etc/run')]),
      });
      expect(['run/a', 'policy.yaml', 'pin.sealed'].map(access)).toEqual([SHARED, SHARED, SHARED]);
      expect(['run', 'run/other', 'bob_key.pem'].map(access)).toEqual([`0:${ID} 750`, PRIVATE, PRIVATE]);
      expect(JSON.parse((await share()).out)).toEqual({ changed: false, shared: [] });
    });

    it('open the backup job’s profile, which `config check` asks for, and keep `client/` closed', async () => {
      const own = ['client/backup.json', 'client/backup.pem', 'client/backup_key.pem'];
      for (const name of [...own, 'client/operator_key.pem']) create(name);
      expect(backupProfileWarnings(parsed()).join()).toMatch(/backup_key\.pem.*config share/);
      await share();
      expect(own.map(access)).toEqual([SHARED, SHARED, SHARED]);
      expect(['client', 'client/operator_key.pem'].map(access)).toEqual(['0:0 700', PRIVATE]);
      expect(backupProfileWarnings(parsed())).toEqual([]);
    });

    it('keep another client’s key private, even if a setting or the backup’s link names it', async () => {
      create('client/operator_key.pem');
      symlinkSync('operator_key.pem', at('etc/client/backup_key.pem'));
      namePin('client/operator_key.pem');
      expect(await share()).toMatchObject({ code: 1, err: expect.stringContaining('operator_key.pem') });
      expect(access('client/operator_key.pem')).toBe(PRIVATE);
    });

    it('follow no link in a directory of the broker’s user', async () => {
      create('bob_key.pem');
      mkdirSync(at('data'));
      chownSync(at('data'), ID, ID);
      symlinkSync(at('etc/bob_key.pem'), at('data/a.pin'));
      namePin(at('data/a.pin'));
      expect((await share()).code).toBe(1);
      expect(access('bob_key.pem')).toBe(PRIVATE);
    });

    it('change nothing in a directory that others can write', async () => {
      create('run/a');
      chmodSync(at('etc/run'), 0o777);
      await share();
      expect(access('run/a')).toBe(PRIVATE);
    });

    it('leave a file to its other group', async () => {
      create('run/a', 0o640);
      chownSync(at('etc/run/a'), 0, 4712);
      expect((await share()).code).toBe(1);
      expect(access('run/a')).toBe('0:4712 640');
    });

    it('change nothing in a directory that was not given to the broker’s group', async () => {
      chownSync(at('etc'), 0, 0);
      expect(await share()).toMatchObject({ code: 1, err: expect.stringContaining(`chgrp ${ID}`) });
      expect(access('policy.yaml')).toBe(PRIVATE);
    });

    it('change nothing for a broker that runs as root', async () => {
      writeFileSync(at('etc/lastmile.yaml'), SMALLEST_CONFIG + TOKENS);
      expect(JSON.parse((await share()).out)).toEqual({ changed: false, shared: [] });
    });

    it('let it read a named file that `--out` writes', async () => {
      namePin('a.pin');
      enterInstance(at('etc/lastmile.yaml'));
      for (const name of ['a.pin', 'other']) {
        await writeOutput({ cwd: at('etc') } as CliContext, name, [Buffer.from('secret')], 0o600);
      }
      expect(['a.pin', 'other'].map(access)).toEqual([SHARED, PRIVATE]);
    });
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
