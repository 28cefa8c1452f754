/** Tests who can read the files that root creates for an unprivileged broker. */

import { chownSync, mkdirSync, mkdtempSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { shareNewFiles, shareWithBroker } from './broker-files.ts';
import { createFile, createPrivateDirectory, replaceFile } from './replace-file.ts';

const ID = 4711;

describe.runIf(process.getuid?.() === 0)('root’s new private files (needs root)', () => {
  let parent: string;
  const at = (path: string) => join(parent, path);
  function access(path: string): string {
    const { uid, gid, mode } = statSync(at(path));
    return `${uid}:${gid} ${(mode & 0o777).toString(8)}`;
  }
  async function createIn(directory: string, forBroker = ['a/b/key', 'other']): Promise<string[]> {
    for (const name of forBroker) shareWithBroker(at(`${directory}/${name}`));
    await createPrivateDirectory(at(`${directory}/a/b`));
    await createFile(at(`${directory}/a/b/key`), 'secret');
    await replaceFile(at(`${directory}/other`), 'secret');
    return ['a', 'a/b', 'a/b/key', 'other'].map((name) => access(`${directory}/${name}`));
  }
  const PRIVATE = ['0:0 700', '0:0 700', '0:0 600', '0:0 600'];

  beforeEach(() => {
    parent = mkdtempSync(join(tmpdir(), 'lastmile-owner-'));
    for (const name of ['etc/data/below', 'etc-other']) mkdirSync(at(name), { recursive: true });
    chownSync(at('etc/data'), ID, ID);
    symlinkSync(at('etc-other'), at('etc/link'));
    symlinkSync(at('etc'), at('alias'));
    shareNewFiles(at('alias'), ID);
  });
  afterEach(() => rmSync(parent, { recursive: true }));

  it('stay root’s in the instance, and the broker’s group can read them', async () => {
    expect(await createIn('etc')).toEqual([`0:${ID} 750`, `0:${ID} 750`, `0:${ID} 640`, `0:${ID} 640`]);
  });

  it('stay private in the instance unless the broker needs them', async () => {
    expect(await createIn('etc', [])).toEqual(PRIVATE);
  });

  it('include the backup job’s profile, but not its directory or another profile', async () => {
    await createPrivateDirectory(at('etc/client'));
    const files = ['backup.json', 'backup.pem', 'backup_key.pem', 'bob_key.pem'].map(
      (name) => `etc/client/${name}`,
    );
    for (const file of files) await createFile(at(file), 'secret');
    const shared = `0:${ID} 640`;
    expect(['etc/client', ...files].map(access)).toEqual(['0:0 700', shared, shared, shared, '0:0 600']);
  });

  it.each([
    ['outside the instance', 'etc-other'],
    ['behind a link that leaves the instance', 'etc/link'],
    ['in a directory of the broker’s user', 'etc/data'],
    ['below a directory of the broker’s user', 'etc/data/below'],
  ])('stay private %s', async (_, directory) => {
    expect(await createIn(directory)).toEqual(PRIVATE);
  });

  it('stay private once the command has given up root', async () => {
    const geteuid = vi.spyOn(process, 'geteuid').mockReturnValue(ID);
    onTestFinished(() => geteuid.mockRestore());
    expect(await createIn('etc')).toEqual(PRIVATE);
  });

  it('keep the owner and mode of the file that they replace', async () => {
    writeFileSync(at('etc/key'), 'old', { mode: 0o400 });
    chownSync(at('etc/key'), 1, 2);
    await replaceFile(at('etc/key'), 'new');
    expect(access('etc/key')).toBe('1:2 400');
  });

  it('leave an existing directory closed', async () => {
    mkdirSync(at('etc/client'), { mode: 0o700 });
    await createPrivateDirectory(at('etc/client'));
    expect(access('etc/client')).toBe('0:0 700');
  });
});
