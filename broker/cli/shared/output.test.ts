import { PassThrough } from 'node:stream';
import { text } from 'node:stream/consumers';
import { expect, it } from 'vitest';
import { codec } from '../../proto/codec.ts';
import { csvRecord, json, jsonLine, printable, write } from './output.ts';

it('JSON output escapes control and invisible characters and round-trips', () => {
  const claims = { 'name\u{202e}': '\u{9b}2J \u{1b}[0m \\\u{7f} \u{e0041} \n é' };
  expect(json(claims)).toMatch(/^[\n -~é]+$/);
  expect(JSON.parse(json(claims))).toEqual(claims);
});

it('a CSV record stays on one line and neutralises spreadsheet formulas', () => {
  expect(csvRecord([-1, 'a,"b"', '=1+1', ' @x', 'a;-2', 'a-b', '\t=1\n'])).toBe(
    `-1,"a,""b""",'=1+1,' @x,"a;'-2",a-b,\\u{9}=1\\u{a}\r\n`,
  );
});

it('write() escapes control characters in strings once, keeps tabs and newlines, and leaves buffers unchanged', async () => {
  const stream = new PassThrough();
  await write(stream, `a\u001b\r\t${printable('\u009b')}\r\n\n`);
  await write(stream, Buffer.from('\u001b'));
  expect(await text(stream.end())).toBe('a\\u{1b}\\u{d}\t\\u{9b}\r\n\n\u001b');
});

it('JSON output keeps the empty lists of protobuf messages at every depth', () => {
  const { encode, decode } = codec('lastmile.v1.ListOwnersResponse');
  const response = decode(encode({ tenants: [{ owners: ['alice'] }] }));
  const shown = { tenants: [{ owners: ['alice'], workloads: [] }], keys: [], rules: [] };
  expect(JSON.parse(json(response))).toMatchObject(shown);
  expect(JSON.parse(json([{ response }]))).toMatchObject([{ response: shown }]);
});

it('JSON output takes a claim called $type as data', () => {
  expect(JSON.parse(json({ $type: 'a' }))).toEqual({ $type: 'a' });
});

it('writes a line of JSON with its hidden characters escaped, and every value as it is', () => {
  const value = { text: 'ü\u202e\u{e0001}\x7f\n', claim: { type: 'Buffer', data: [1] } };
  expect(jsonLine(value)).toBe(
    '{"text":"ü\\u202e\\udb40\\udc01\\u007f\\n","claim":{"type":"Buffer","data":[1]}}\n',
  );
});
