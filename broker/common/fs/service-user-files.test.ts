/** Tests who owns the files that root creates in another user's directories. */

import { chownSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { createFile, createPrivateDirectory, selectBrokerDirectory } from './replace-file.ts';

const UID = 4711;

describe.runIf(process.getuid?.() === 0)('new private files (needs root)', () => {
  it.each([
    ['go to the owner of the selected instance', true, UID],
    ['stay with root in a directory that only looks like an instance', false, 0],
  ])('%s', async (_, isSelected, owner) => {
    const directory = mkdtempSync(join(tmpdir(), 'lastmile-owner-'));
    onTestFinished(() => rmSync(directory, { recursive: true }));
    chownSync(directory, UID, UID);
    writeFileSync(join(directory, 'lastmile.yaml'), '');
    if (isSelected) selectBrokerDirectory(directory);

    await createFile(join(directory, 'key'), 'secret');
    await createPrivateDirectory(join(directory, 'a/b'));

    for (const name of ['key', 'a', 'a/b']) {
      expect(statSync(join(directory, name))).toMatchObject({ uid: owner, gid: owner });
    }
    expect(process.geteuid?.()).toBe(0);
  });
});
