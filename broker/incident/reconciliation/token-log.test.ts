import { hash } from 'node:crypto';
import { appendFileSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, expect, it } from 'vitest';
import { textForms } from '../../../test/fakes/commands/text-forms.ts';
import { TokenLog } from './token-log.ts';

const directory = mkdtempSync(join(tmpdir(), 'token-log-'));
afterAll(() => rmSync(directory, { recursive: true }));

async function read(content) {
  const path = join(directory, 'log');
  writeFileSync(path, '');
  await using empty = await TokenLog.open(path);
  const { cursor } = await empty.read(undefined, '7d78ab', () => undefined);
  appendFileSync(path, content);
  await using log = await TokenLog.open(path);
  const uses = [];
  const { unreadableLines } = await log.read(cursor, '7d78ab', (ckaId) => uses.push(ckaId));
  return [uses, unreadableLines];
}

it.each([
  '2026-03-01T12:00:00Z 7D78AB CE1A sign',
  '2026-03-01 12:00:00 7d78ab ce1a sign',
  '2026-03-01 12:00:00,123 +0100 7d78ab ce1a',
  'Sun, 01 Mar 2026 12:00:00 +0000 7d78ab ce1a sign',
  'Sun Mar  1 12:00:00 CET 2026 7d78ab ce1a sign',
  '  [2026-03-01 12:00:00]\t0x7d78ab\tCE:1A',
  '"1772366400","7d78ab","0xce1a","sign"',
])('counts one key use for the HSM log line %j', async (line) =>
  expect(await read(`${line}\n`)).toEqual([['ce1a'], 0]),
);

it.each(textForms('T 7d78ab ce1a\nT 7d78ab ce1b sign\n').filter(([name]) => name !== 'no final newline'))(
  "reads the key uses from an HSM's log file saved as %s",
  async (_, bytes) => expect(await read(bytes)).toEqual([['ce1a', 'ce1b'], 0]),
);

it.each([
  ['2026-03-01 12:00:00 99ff ce1a sign', 0],
  ['2026-03-01T12:00:00Z 1234 ce1a sign', 0],
  ['# time serial key', 0],
  ['2026-03-01T12:00:00Z hsm1 7d78ab ce1a sign', 1],
  ['2026-03-01 12:00:00 7d78ab key=ce1a', 1],
  ['2026-03-01 12:00:00 connection lost', 1],
  ['\0\0\0\0', 1],
])('counts no key use for the HSM log line %j, and reports %i unreadable lines', async (line, unreadable) => {
  expect(await read(`${line}\n`)).toEqual([[], unreadable]);
});

const USE = '2026-03-01T12:00:00Z 7d78ab ce1a sign größe\r\n';

it('counts the lines of UTF-16 without a byte-order mark as unreadable', async () => {
  const [uses, unreadable] = await read(Buffer.from(USE, 'utf16le'));
  expect(uses).toEqual([]);
  expect(unreadable).toBeGreaterThan(0);
});

it('reads on in UTF-16 from a stored cursor that points into a line break', async () => {
  const path = join(directory, 'resumed');
  const bytes = Buffer.from(`\ufeff${USE.repeat(2000)}`, 'utf16le');
  writeFileSync(path, bytes);
  const offset = 2 * (1 + USE.length) - 1;
  const cursor = { offset, tail: hash('sha256', bytes.subarray(0, offset), 'base64url') };
  await using log = await TokenLog.open(path);
  const uses = [];
  const result = await log.read(cursor, '7d78ab', (ckaId) => uses.push(ckaId));
  expect(result).toMatchObject({ unreadableLines: 0, cursor: { offset: bytes.length } });
  expect(uses).toHaveLength(1999);
});
