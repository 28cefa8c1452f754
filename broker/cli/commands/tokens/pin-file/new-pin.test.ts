import { Readable } from 'node:stream';
import { expect, it } from 'vitest';
import type { CliContext } from '../../../shared/context.ts';
import { readNewPin } from './new-pin.ts';

const read = (content: string | Buffer) =>
  readNewPin({ stdin: Readable.from([Buffer.from(content)]) } as unknown as CliContext, '-');
const utf16 = (text: string) => Buffer.from(text, 'utf16le');

it.each([
  ['UTF-8', 'Grüße 12\n'],
  ['UTF-8 with a byte-order mark and CRLF', '\ufeffGrüße 12\r\n\r\n'],
  ['UTF-16LE', utf16('\ufeffGrüße 12\r\n')],
  ['UTF-16BE', utf16('\ufeffGrüße 12').swap16()],
])('reads a new PIN in %s', async (_, content) => {
  expect(await read(content)).toBe('Grüße 12');
});

it.each([
  ['\r\n', 'is empty'],
  ['secret\nsecret', 'several lines'],
  ['secret \r\n', 'ends with a space'],
  ['secret\x1a', 'invisible character'],
  ['\ufeff\ufeffsecret', 'invisible character'],
  [Buffer.from('secretü', 'latin1'), 'save it as UTF-8'],
  [utf16('secret'), 'save it as UTF-8'],
  [utf16(`\ufeffsecret${'€'.repeat(400)}`), 'more than 1024 bytes'],
])('refuses flawed PIN %#, without quoting it', async (content, why) => {
  const message = await read(content).catch((error: Error) => error.message);
  expect(message).toContain(why);
  expect(message).not.toContain('secret');
});
