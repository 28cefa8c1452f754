// @module-tag heavy

import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { lastmileLine } from '../../broker/base/command-hint.ts';
import { adviceIn } from './advice-in-source.ts';
import { valueReader } from './lastmile-program.ts';
import { productFiles } from './source-files.ts';

const ROOT = fileURLToPath(new URL('../../', import.meta.url));
const TEMPLATES = new Set(
  productFiles(ROOT)
    .flatMap((path) => adviceIn(readFileSync(`${ROOT}${path}`, 'utf8')).lines)
    .filter((line) => line.includes('{}')),
);
const OPTION_LIKE = ['--destroy', '--json', '--help', '-h', '-V', '--version', '--', '-', '-1', '--reason=x'];
const HOSTILE = [...OPTION_LIKE, 'help', '', "-a' -- 'b", '$(echo x) `echo y` *', 'a\nb', '\\', '~'];

/** Splits each line with a real shell. */
function split(lines: readonly string[]): string[][] {
  const input = `lastmile() { printf '%s\\0' "$@"; printf '\\1'; }\n${lines.join('\n')}\n`;
  const output = execFileSync('sh', { input, encoding: 'utf8' });
  return output
    .split('\0\u0001')
    .slice(0, -1)
    .map((line) => line.split('\0'));
}

test('the CLI reads from every suggested command the values that were put in it', async () => {
  expect(TEMPLATES.size).toBeGreaterThan(100);
  const read = await valueReader();
  const name = fc.oneof(fc.constantFrom(...HOSTILE), fc.string());
  const mixed = await fc.sample(fc.array(name, { minLength: 8, maxLength: 8 }), { seed: 1, numRuns: 10 });
  const rows = [...HOSTILE.map((one) => Array<string>(8).fill(one)), ...mixed];
  const markers = Array.from({ length: 8 }, (_, i) => `VALUE${i}`);
  for (const template of TEMPLATES) {
    const texts = template.slice('lastmile '.length).split('{}');
    const parts = Object.assign(texts, { raw: texts });
    const lines = [markers, ...rows].map((row) => lastmileLine(parts, ...row.slice(0, texts.length - 1)));
    const [plain, ...hostile] = split(lines);
    const expected = JSON.stringify(read(plain!));
    for (const [i, row] of rows.entries()) {
      const filled = expected.replace(/VALUE(\d)/g, (_, at) => JSON.stringify(row[at]).slice(1, -1));
      expect(read(hostile[i]!), lines[i + 1]).toEqual(JSON.parse(filled));
    }
  }
}, 120_000);
