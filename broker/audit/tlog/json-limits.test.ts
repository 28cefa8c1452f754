import { describe, expect, it } from 'vitest';
import { ownVerifier } from '../../../test/conformance/bundle-verifier.ts';
import { ExportingLog } from '../../../test/fakes/audit/exporting-log.ts';
import { inField, linesOf, sealed } from '../../../test/fakes/audit/tampered-bundle.ts';
import { exceededJsonLimit } from './json-limits.ts';

it.each([
  ['{"a":[1,2],"b":{}}', undefined],
  ['[1,2,3,4,5,6]', 'has more than 5 items'],
  ['[[[1]]]', 'is nested deeper than 2 levels'],
  [JSON.stringify(['[[[,,,,,,', '"[[[', '\\']), undefined],
  [JSON.stringify(['\\', [[]]]), 'is nested deeper than 2 levels'],
])('measures %s', (text, exceeded) => {
  expect(exceededJsonLimit(text, { items: 5, depth: 2 })).toBe(exceeded);
});

describe('a line of a bundle', () => {
  const nested = (depth) => JSON.parse('['.repeat(depth) + ']'.repeat(depth));
  const manyHashes = Buffer.alloc(32 * 107).toString('base64');

  it.each([
    ['to', inField(1, () => `[${'{},'.repeat(1000)}1]`), {}, 'the map proof has more than 512 items'],
    [
      'entry',
      (line) => line.split(' ').with(2, manyHashes).join(' '),
      {},
      'a proof has more than 106 hashes',
    ],
    ['entry', (line) => line, { detail: { deep: nested(300) } }, 'is nested deeper than 256 levels'],
  ])('of the type %s is refused with too many items', async (type, change, entry, message) => {
    await using log = await ExportingLog.open();
    await log.use(entry);
    const lines = linesOf(await log.bundle()).map((line) =>
      line.startsWith(`${type} `) ? change(line) : line,
    );
    expect(await ownVerifier(sealed(lines), { verifierKeys: log.signer.verifierKey })).toMatchObject({
      verdict: 'changed',
      message: expect.stringContaining(message),
    });
  });
});
