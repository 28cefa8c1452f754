import { execFileSync } from 'node:child_process';
import { globSync, readFileSync } from 'node:fs';
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { SEED } from '../fakes/runner/seed.ts';

test("property-based tests use the test suite's shared random seed", async () => {
  await expect(fc.assert(fc.property(fc.nat(), () => false))).rejects.toThrow(`{ seed: ${SEED},`);
});

test('every property is awaited or returned, because its test would otherwise pass before it ran', () => {
  const files = globSync('{broker,policy,hsm-adapters,bench,test}/**/*.test.ts');
  const isDropped = (file) => /^\s*(?<!=>\s*)fc\.assert\(/m.test(readFileSync(file, 'utf8'));
  expect(files.filter(isDropped)).toEqual([]);
});

test('LASTMILE_TEST_SEED overrides the seed, and must be a number', () => {
  const seedWith = (value) =>
    execFileSync(process.execPath, ['-p', 'require("./test/fakes/runner/seed.ts").SEED'], {
      env: { LASTMILE_TEST_SEED: value },
      stdio: 'pipe',
    });
  expect(Number(seedWith('42'))).toBe(42);
  expect(() => seedWith('soon')).toThrow('not `soon`');
});

test('no test calls Math.random', () => {
  const files = globSync(['{broker,policy,hsm-adapters,bench,test}/**/*.test.ts', 'test/fakes/**/*.ts']);
  expect(files).toContain('test/fakes/runner/seed.ts');
  expect(files.filter((file) => /Math\.random\(/.test(readFileSync(file, 'utf8')))).toEqual([]);
});
