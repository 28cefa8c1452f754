import { mkdtempSync, rmSync, truncateSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, describe, expect, test } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { readBytes, readBytesSync, readText, readTextSync } from './read-file.ts';

const directory = mkdtempSync(join(tmpdir(), 'lastmile-text-'));
afterAll(() => rmSync(directory, { recursive: true }));

function file(content) {
  const path = join(directory, 'file');
  writeFileSync(path, content);
  return path;
}

describe.each([
  ['asynchronously', readBytes, readText],
  ['synchronously', async (...args) => readBytesSync(...args), async (...args) => readTextSync(...args)],
])("reading a file's text or raw bytes %s", (_, bytesOf, textOf) => {
  test.each(textForms('größe: 1\nb: 𝄞\n'))(
    'decodes a file saved as %s to the same text, and returns its raw bytes unchanged',
    async (_, bytes) => {
      expect((await textOf(file(bytes))).trimEnd()).toBe('größe: 1\nb: 𝄞');
      expect(await bytesOf(file(bytes))).toEqual(bytes);
    },
  );

  test.each([
    [Buffer.from('pin', 'utf16le'), /UTF-16 without a byte-order mark/],
    [Buffer.from('fffe000061000000', 'hex'), /UTF-32/],
  ])('rejects UTF-32, and UTF-16 without a byte-order mark (case %#)', async (bytes, message) => {
    await expect(textOf(file(bytes))).rejects.toThrow(message);
  });

  test('accepts a file at the size limit and rejects one that is a byte larger', async () => {
    expect(await bytesOf(file('1234'), 4)).toHaveLength(4);
    expect(await bytesOf(file(''), 4)).toHaveLength(0);
    await expect(bytesOf(file('12345'), 4)).rejects.toThrow('is larger than 4 bytes');
  });

  test('rejects an oversized file without reading all of it, even a device that reports no size', async () => {
    const path = file('');
    truncateSync(path, 2 ** 36);
    await expect(bytesOf(path)).rejects.toThrow('is larger than 1048576 bytes');
    await expect(bytesOf('/dev/zero')).rejects.toThrow('is larger than 1048576 bytes');
  });
});
