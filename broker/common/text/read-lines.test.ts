import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { readLines } from './read-lines.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-lines-'));
afterAll(() => rmSync(directory, { recursive: true }));

// In the CRLF form, the first read ends between CR and LF.
const LINES = ['a'.repeat(65_535), 'größe', '', 'z'];

test.each(textForms(`${LINES.join('\n')}\n`))(
  'reads the same lines from a file saved as %s',
  async (_, bytes) => {
    const path = join(directory, 'file');
    writeFileSync(path, bytes);
    const lines = await Array.fromAsync(readLines(path, 65_535));
    expect(lines.join('\n').trimEnd()).toBe(LINES.join('\n'));
  },
);

test('rejects a line over the length limit', async () => {
  await expect(Array.fromAsync(readLines('/dev/zero', 100_000))).rejects.toThrow('more than 100000');
});
