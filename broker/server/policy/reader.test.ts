import { afterEach, expect, test, vi } from 'vitest';
import { decisionRequestsOf, policyOf } from '../../../bench/decisions.ts';
import { compileLoadedPolicy } from '../../../policy/decide/compile.ts';
import { loadPolicy } from '../../../policy/load/load.ts';
import { PolicyError } from '../../../policy/source/source-issue.ts';
import { compileInSlices, readPolicy } from './reader.ts';

afterEach(() => vi.restoreAllMocks());

// No multiple of the rules in a piece, and more bytes than are copied at a time.
const bytes = policyOf(139, 'full');
const loaded = loadPolicy(bytes);

test('what comes from the thread in pieces is what is read without one', async () => {
  expect((await readPolicy({ bytes, options: {}, before: undefined })).loaded).toEqual(loaded);
});

test('the event loop turns while a policy is compiled, and it decides as one that is compiled at once', async () => {
  let now = 0;
  // Each rule takes a millisecond.
  vi.spyOn(performance, 'now').mockImplementation(() => now++);
  let turns = 0;
  let turn = setImmediate(function count() {
    turns++;
    turn = setImmediate(count);
  });
  const policy = await compileInSlices(loaded, 'sha256:a');
  clearImmediate(turn);
  expect(turns).toBeGreaterThan(loaded.rules.length / 5);
  const atOnce = compileLoadedPolicy(loaded, 'sha256:a');
  // As text: a decision has functions, which are never equal.
  for (const question of decisionRequestsOf(139))
    expect(JSON.stringify(policy.explain(question))).toBe(JSON.stringify(atOnce.explain(question)));
});

test('a policy with a mistake is not compiled', async () => {
  await expect(compileInSlices(loadPolicy(Buffer.from('version: 7')), 'sha256:a')).rejects.toThrow(
    PolicyError,
  );
});
